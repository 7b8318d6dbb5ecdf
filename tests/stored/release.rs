//! The fixtures of one release: a folder of `releases/`.

use std::fs;
use std::path::{Path, PathBuf};

use crate::program::Program;
use crate::{configuration, dead_letters, discards, durables, iceberg, jvm, outputs, stored};

/// These releases have no examples and outputs, and were recorded without durables, discards,
/// Iceberg, Kafka and Elasticsearch. Every other release must have all fixtures.
const BEFORE_0_10: [&str; 11] = [
    "29e62e4", "2c40d53", "391b39a", "42ee9b5", "5407b93", "7055e53", "959c61c", "c631c79",
    "d1fd5cf", "e3bc5cb", "f9cc5e0",
];

#[derive(Debug)]
pub(crate) struct Release {
    pub(crate) name: String,
}

fn releases_folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/stored/releases")
}

impl Release {
    pub(crate) fn all() -> Vec<Self> {
        let entries = fs::read_dir(releases_folder()).unwrap();
        let all: Vec<_> = entries
            .map(|entry| Self {
                name: entry.unwrap().file_name().into_string().unwrap(),
            })
            .collect();
        assert!(all.len() >= 2, "releases are never removed: {all:?}");
        all
    }

    /// The releases that have every fixture.
    pub(crate) fn since_0_10() -> Vec<Self> {
        let mut releases = Self::all();
        releases.retain(|release| !release.is_before_0_10());
        assert!(!releases.is_empty(), "0.10.0 is not recorded");
        releases
    }

    pub(crate) fn is_before_0_10(&self) -> bool {
        BEFORE_0_10.contains(&self.name.as_str())
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        releases_folder().join(&self.name).join(name)
    }

    pub(crate) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name))
            .unwrap_or_else(|error| panic!("{}/{name}: {error}", self.name))
    }

    pub(crate) fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        let path = self.path(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, content).unwrap();
    }
}

#[tokio::test]
#[ignore = "writes fixtures; tests/stored/record.sh runs it"]
async fn record() {
    let variable = |name| std::env::var(name).unwrap_or_else(|_| panic!("{name} is not set"));
    let release = Release {
        name: variable("RELEASE_NAME"),
    };
    assert!(
        !release.path("").exists(),
        "{} is recorded already",
        release.name
    );
    let source = PathBuf::from(variable("RELEASE_SOURCE"));
    let binary = PathBuf::from(variable("RELEASE_BINARY"));
    let program = || Program::of(&binary);

    configuration::record(&release, &source);
    outputs::record(&release, &program()).await;
    stored::record(&release, &program()).await;
    dead_letters::record(&release, &program()).await;
    durables::record(&release, &program()).await;
    discards::record(&release, &program()).await;
    // These read the stream that `stored::record` has saved.
    iceberg::record(&release, &program()).await;
    Box::pin(jvm::kafka::record(&release, &program())).await;
    jvm::elasticsearch::record(&release, &program()).await;
}
