//! SeaweedFS as the server of a [`super::Bucket`]. Its objects are not files, so the tests copy them
//! to and from a directory. They use the filer's API, which is independent of S3's listings.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};
use url::Url;

use crate::audit::files_below;
use crate::{clean_command, curl, eventually, free_port, tool};

/// The flags of the ports that only the parts of the server use.
const INTERNAL_PORTS: [&str; 6] = [
    "master.port",
    "master.port.grpc",
    "volume.port",
    "volume.port.grpc",
    "filer.port.grpc",
    "s3.port.grpc",
];
/// Marks a directory in Go's file modes.
const DIRECTORY_BIT: u64 = 1 << 31;

/// The ports of one server.
#[derive(Debug)]
pub(super) struct SeaweedFs {
    s3_port: u16,
    filer_port: u16,
    internal_port_flags: [String; 6],
}

impl SeaweedFs {
    pub(super) fn new(s3_port: u16) -> Self {
        Self {
            s3_port,
            filer_port: free_port(),
            internal_port_flags: INTERNAL_PORTS.map(|flag| format!("-{flag}={}", free_port())),
        }
    }

    /// Writes the users into `directory`, and returns the command that starts the server there.
    pub(super) fn command(&self, directory: &Path, secret: &str) -> Command {
        let user = |name: &str, actions: &[&str]| {
            let key = json!({ "accessKey": name, "secretKey": secret });
            json!({ "name": name, "credentials": [key], "actions": actions })
        };
        let users = json!({ "identities": [user("jetsink", &["Admin"]), user("guest", &[])] });
        fs::write(directory.join("users.json"), users.to_string()).unwrap();
        let mut command = clean_command(tool("weed"));
        command
            .current_dir(directory)
            .args(["server", "-dir=.", "-ip=127.0.0.1", "-ip.bind=127.0.0.1"])
            // A master without peers needs no election.
            .args(["-master.peers=none", "-master.telemetry=false"])
            .args(["-master.volumeSizeLimitMB=64", "-volume.max=40"])
            .args(["-s3", "-s3.config=users.json", "-s3.port.iceberg=0"])
            .args(["-s3.localSocket=s3.sock", "-filer.localSocket=filer.sock"])
            .arg(format!("-s3.port={}", self.s3_port))
            .arg(format!("-filer.port={}", self.filer_port))
            .args(&self.internal_port_flags);
        command
    }

    /// Waits until the server stores an object. The first upload also creates the bucket.
    pub(super) async fn takes_uploads(&self, secret: &str) {
        // A master that has volumes warms up for about 15 s after its start, and uploads stall or
        // fail meanwhile. A new master has no volume before the first upload, so only the second
        // upload waits for the end of the warm-up.
        for _ in 0..2 {
            eventually("SeaweedFS stores an object", async || {
                self.put_with_s3("/probe", "probe", secret).await
            })
            .await;
        }
        self.delete(Path::new("probe")).await;
    }

    pub(super) async fn set_policy(&self, policy: &Value, secret: &str) {
        let mut policy = policy.clone();
        policy["Version"] = "2012-10-17".into();
        // SeaweedFS takes no bare user name. The only other user may do everything anyway.
        for statement in policy["Statement"].as_array_mut().unwrap() {
            statement["Principal"] = "*".into();
        }
        let policy = policy.to_string();
        self.put_with_s3("?policy=", &policy, secret).await.unwrap();
    }

    async fn put_with_s3(&self, target: &str, body: &str, secret: &str) -> Result<Vec<u8>, String> {
        let url = format!("http://127.0.0.1:{}/events{target}", self.s3_port);
        let user = format!("jetsink:{secret}");
        let arguments = [
            ["--request", "PUT"],
            ["--aws-sigv4", "aws:amz:us-east-1:s3"],
            ["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD"],
            ["--user", &user],
            ["--data-raw", body],
            ["--url", &url],
        ];
        curl(arguments.as_flattened()).await
    }

    /// Makes `directory` equal to the bucket.
    pub(super) async fn download(&self, directory: &Path) {
        fs::remove_dir_all(directory).unwrap();
        fs::create_dir(directory).unwrap();
        for key in self.keys().await {
            let file = directory.join(&key);
            fs::create_dir_all(file.parent().unwrap()).unwrap();
            fs::write(file, curl(&[&self.filer_url(&key)]).await.unwrap()).unwrap();
        }
    }

    /// Makes the bucket equal to `directory`.
    pub(super) async fn upload(&self, directory: &Path) {
        for key in self.keys().await {
            if !directory.join(&key).exists() {
                self.delete(&key).await;
            }
        }
        for file in files_below(directory) {
            let url = self.filer_url(file.strip_prefix(directory).unwrap());
            let arguments = ["--upload-file", file.to_str().unwrap(), &url];
            curl(&arguments).await.unwrap();
        }
    }

    async fn delete(&self, key: &Path) {
        let url = self.filer_url(key);
        curl(&["--request", "DELETE", &url]).await.unwrap();
    }

    async fn keys(&self) -> Vec<PathBuf> {
        let mut keys = Vec::new();
        let mut directories = vec![PathBuf::new()];
        while let Some(directory) = directories.pop() {
            let url = self.filer_url(&directory) + "/?limit=100000";
            let listing = curl(&["--header", "Accept: application/json", &url]).await;
            let listing: Value = serde_json::from_slice(&listing.unwrap()).unwrap();
            for entry in listing["Entries"].as_array().into_iter().flatten() {
                let full_path = Path::new(entry["FullPath"].as_str().unwrap());
                let key = directory.join(full_path.file_name().unwrap());
                if entry["Mode"].as_u64().unwrap() & DIRECTORY_BIT == 0 {
                    keys.push(key);
                } else {
                    directories.push(key);
                }
            }
        }
        keys
    }

    fn filer_url(&self, key: &Path) -> String {
        let bucket = format!("http://127.0.0.1:{}/buckets/events", self.filer_port);
        let mut url = Url::parse(&bucket).unwrap();
        let segments = key.iter().map(|segment| segment.to_str().unwrap());
        url.path_segments_mut().unwrap().extend(segments);
        url.into()
    }
}
