//! A real nginx in front of a test endpoint.

use std::fs::{self, File};
use std::process::{Child, Command, Stdio};

use jetsink_harness::{Endpoint, eventually, free_port, tool};
use tempfile::TempDir;
use tokio::net::TcpStream;

pub(crate) struct Nginx {
    directory: TempDir,
    port: u16,
    certificate: String,
    child: Child,
}

impl Nginx {
    /// `location`: directives for all requests. The zone `api` allows 50 requests per second.
    pub(super) async fn start(endpoint: &Endpoint, location: &str) -> Self {
        Self::start_with(endpoint, location, "").await
    }

    /// `listen`: options of the port, such as `ssl`.
    pub(crate) async fn start_with(endpoint: &Endpoint, location: &str, listen: &str) -> Self {
        let (directory, port) = (tempfile::tempdir().unwrap(), free_port());
        let identity = rcgen::generate_simple_self_signed(["localhost".to_owned()]).unwrap();
        fs::write(
            directory.path().join("tls.pem"),
            identity.cert.pem() + &identity.signing_key.serialize_pem(),
        )
        .unwrap();
        let configuration = format!(
            "daemon off; master_process off; pid nginx.pid; events {{}}
             http {{
                 client_body_temp_path temp; proxy_temp_path temp; fastcgi_temp_path temp; uwsgi_temp_path temp; scgi_temp_path temp;
                 log_format short '$request_method $status'; access_log access.log short;
                 limit_req_zone $server_port zone=api:1m rate=50r/s; limit_req_status 429;
                 limit_req_zone $server_port zone=slow:1m rate=10r/s;
                 ssl_certificate tls.pem; ssl_certificate_key tls.pem;
                 server {{ listen 127.0.0.1:{port} {listen}; location / {{ {location} proxy_pass http://127.0.0.1:{}; }} }}
             }}",
            endpoint.port()
        );
        fs::write(directory.path().join("nginx.conf"), configuration).unwrap();
        let binary = tool("nginx");
        let log = directory.path().join("error.log");
        let mut command = Command::new(binary);
        command
            .arg("-p")
            .arg(directory.path())
            .args(["-c", "nginx.conf", "-e", "stderr"]);
        let child = command
            .stdin(Stdio::null())
            .stderr(File::create(&log).unwrap())
            .spawn()
            .unwrap();
        let mut nginx = Self {
            directory,
            port,
            certificate: identity.cert.pem(),
            child,
        };
        eventually("nginx accepts connections", async || {
            assert!(
                nginx.child.try_wait().unwrap().is_none(),
                "{}",
                fs::read_to_string(&log).unwrap()
            );
            TcpStream::connect(("127.0.0.1", port))
                .await
                .map(drop)
                .map_err(|error| error.to_string())
        })
        .await;
        nginx
    }

    pub(super) fn url(&self) -> String {
        format!("http://127.0.0.1:{}/hook", self.port)
    }

    /// The URL for a port with the option `ssl`.
    pub(crate) fn tls_url(&self) -> String {
        format!("https://localhost:{}/hook", self.port)
    }

    /// The self-signed certificate of such a port, as PEM.
    pub(crate) fn certificate(&self) -> &str {
        &self.certificate
    }

    /// How many lines of the access log begin like this, such as `POST 429`.
    pub(super) fn requests(&self, start: &str) -> usize {
        let log = fs::read_to_string(self.directory.path().join("access.log")).unwrap();
        log.lines().filter(|line| line.starts_with(start)).count()
    }
}

impl Drop for Nginx {
    fn drop(&mut self) {
        self.child.kill().unwrap();
        self.child.wait().unwrap();
    }
}
