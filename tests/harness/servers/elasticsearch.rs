//! The configuration of Elasticsearch with security. Users and roles are in files, because the
//! distribution for tests lacks a module that the security index needs.

use std::collections::BTreeSet;
use std::fs;
use std::path::Path;
use std::process::Command;

use serde_json::json;

use crate::{clean_command, tool};

/// The name of a built-in role, and of the user who has that role.
pub(super) const SUPERUSER: &str = "superuser";
/// Every user has this password.
pub(super) const PASSWORD: &str = "of-the-tests";
/// `elasticsearch-users useradd` made this hash, and would take seconds for each user.
const PASSWORD_HASH: &str = "$2a$10$eFYIwSCvnzMWrKQUyqgAL.OikIlSry7PWLvVU03OStiTFjcLfvOJS";
/// All other privileges of the tests concern indices.
const CLUSTER_PRIVILEGE: &str = "manage_index_templates";

/// These options trade peak speed for a quick start and little memory.
const JVM_OPTIONS: &str = "-Xms768m
-Xmx768m
-XX:TieredStopAtLevel=1
-XX:-UsePerfData
-Djava.io.tmpdir=${ES_TMPDIR}
";

pub(super) fn user_name(privileges: &[&str]) -> String {
    privileges.join("-")
}

/// Writes the configuration. Each list of privileges gets a user and a role of the same name.
pub(super) fn configure(home: &Path, users: &[Vec<&str>]) {
    let mut roles = String::new();
    let mut passwords = format!("{SUPERUSER}:{PASSWORD_HASH}\n");
    let mut members = format!("{SUPERUSER}:{SUPERUSER}\n");
    for privileges in BTreeSet::from_iter(users) {
        let name = user_name(privileges);
        let (of_cluster, of_indices): (Vec<&str>, Vec<&str>) = privileges
            .iter()
            .partition(|privilege| **privilege == CLUSTER_PRIVILEGE);
        let role = json!({
            "cluster": of_cluster,
            "indices": [{ "names": ["*"], "privileges": of_indices }],
        });
        roles += &format!("{name}: {role}\n");
        passwords += &format!("{name}:{PASSWORD_HASH}\n");
        members += &format!("{name}:{name}\n");
    }
    let settings = json!({
        "path.data": home.join("data"),
        "path.logs": home.join("logs"),
        "xpack.security.enabled": true,
        "xpack.security.autoconfiguration.enabled": false,
    });
    let logging = tool("elasticsearch-files/config/log4j2.properties");
    let config = home.join("config");
    fs::create_dir(&config).unwrap();
    fs::create_dir(home.join("tmp")).unwrap();
    for (name, content) in [
        ("elasticsearch.yml", settings.to_string()),
        ("jvm.options", JVM_OPTIONS.to_owned()),
        ("log4j2.properties", fs::read_to_string(logging).unwrap()),
        ("roles.yml", roles),
        ("users", passwords),
        ("users_roles", members),
    ] {
        fs::write(config.join(name), content).unwrap();
    }
}

/// Each of `settings` is like `NAME=VALUE`.
pub(super) fn command(home: &Path, settings: &[&str]) -> Command {
    let mut command = clean_command(tool("elasticsearch"));
    command
        .arg("elasticsearch")
        .args(settings.iter().map(|setting| format!("-E{setting}")))
        .env("ES_PATH_CONF", home.join("config"))
        .env("ES_TMPDIR", home.join("tmp"));
    command
}
