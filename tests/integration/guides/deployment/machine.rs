//! What both guides need: servers with passwords, a service's user, and data that arrives later.

use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt as _, chown};

use async_nats::ConnectOptions;
use jetsink_harness::servers::Postgres;
use jetsink_harness::shell::{Job, Shell};
use jetsink_harness::{
    Client, Server, ServerKind, ServerPlan, ensure, eventually, free_port, sequences,
};
use rustix::process::Signal;
use serde_json::json;

use crate::guides::examples::guide;

const NATS_PASSWORD: &str = "made-up";
const UNPRIVILEGED_ID: u32 = 65532;

pub(super) struct Machine {
    pub(super) shell: Shell,
    /// The user and the group of the service.
    pub(super) service_id: u32,
    /// The destination of `--table '*'`. Without it, streams go into an archive.
    database: Option<Postgres>,
    admin_port: u16,
}

impl Machine {
    /// The operator's directory has the files `nats-password` and `postgres-password`.
    pub(super) async fn new(database: Option<Postgres>) -> Self {
        let mut shell = Shell::new(ServerKind::New).await;
        let plan = ServerPlan {
            extra: format!("authorization {{ user: jetsink, password: {NATS_PASSWORD:?} }}"),
            ..ServerPlan::default()
        };
        shell.server = Server::start(&plan).await;
        let user = ConnectOptions::with_user_and_password("jetsink".into(), NATS_PASSWORD.into());
        shell.client = Client::connect(&shell.server, user).await;
        fs::set_permissions(shell.path(""), Permissions::from_mode(0o755)).unwrap();
        let setup = format!(
            "umask 022; mkdir -p empty etc/jetsink/pipelines run/secrets/jetsink var/lib/jetsink
             umask 077; echo '{NATS_PASSWORD}' > nats-password; echo '{}' > postgres-password",
            Postgres::PASSWORD
        );
        shell.run(&setup).await.assert_success();
        // The user namespace of a developer who is not root has only one user.
        let owned = chown(shell.path("var/lib/jetsink"), Some(UNPRIVILEGED_ID), None);
        Self {
            shell,
            service_id: if owned.is_ok() { UNPRIVILEGED_ID } else { 0 },
            database,
            admin_port: free_port(),
        }
    }

    /// A guide from a heading on, with the addresses and paths of this machine.
    pub(super) fn guide(&self, link: &str) -> String {
        self.localize(&guide(link))
    }

    pub(super) fn localize(&self, text: &str) -> String {
        let root = self.shell.path("").display().to_string();
        let admin = format!("127.0.0.1:{}", self.admin_port);
        let mut text = text
            .replace(&root, "/")
            .replace("127.0.0.1:9464", &admin)
            .replace("0.0.0.0:9464", &admin);
        for path in ["etc/jetsink", "var/lib/jetsink", "run/secrets/jetsink"] {
            text = text.replace(&format!("/{path}"), &format!("{root}{path}"));
        }
        for host in ["127.0.0.1", "nats", "postgres"] {
            text = text.replace(&format!("nats://{host}:4222"), &self.shell.server.url());
            if let Some(database) = &self.database {
                let actual = format!("postgres://postgres@127.0.0.1:{}/postgres", database.port());
                text = text.replace(&format!("postgres://jetsink@{host}/replica"), &actual);
            }
        }
        text
    }

    /// Runs commands of the operator, which must succeed. Returns their standard output.
    pub(super) async fn run(&self, commands: &str) -> String {
        let script = format!("set -eo pipefail; umask 022; unset NATS_URL\n{commands}");
        let pages = ["production-host", "kubernetes", "replica"]
            .map(guide)
            .concat();
        self.shell.run_recipe(&script, &pages).await.text()
    }

    /// A script that runs jetsink as the service's user, with an empty home and only these variables.
    pub(super) fn as_service(&self, variables: &str, arguments: &str) -> String {
        let user = match self.service_id {
            0 => String::new(),
            id => format!("--reuid {id} --regid {id} --clear-groups"),
        };
        // That user may not be allowed into the build directory, so it gets the program as an open file.
        format!(
            "cd empty; exec 3< \"$(command -v jetsink)\"
             exec setpriv --bounding-set -all {user} env -i HOME=\"$PWD\" {variables} /proc/self/fd/3 {arguments}"
        )
    }

    /// Adds a stream, or a table and its subject in the stream `CDC`, with one message.
    pub(super) async fn add_source(&self, name: &str) {
        let subject = format!("shop.public.{name}");
        let stream = match self.database {
            Some(_) => json!({ "name": "CDC", "subjects": ["shop.>"] }),
            None => json!({ "name": name, "subjects": [subject] }),
        };
        self.shell.client.create_stream(&stream).await;
        if let Some(database) = &self.database {
            database
                .sql(&format!("CREATE TABLE {name} (id int PRIMARY KEY)"))
                .await;
        }
        self.shell
            .client
            .publish(&subject, r#"{"op":"c","after":{"id":7}}"#)
            .await;
    }

    /// Waits until the `status` command finds the service ready, and the source's message is stored.
    pub(super) async fn stores(&self, name: &str, service: &Job, status: &str) {
        eventually(
            "the service is ready and has stored the message",
            async || {
                let status = self.shell.run(status).await;
                let is_ready = status.code == Some(0) && status.text().contains(name);
                ensure(is_ready, status.combined() + &service.log())?;
                let is_stored = match &self.database {
                    Some(database) => {
                        database.sql(&format!("SELECT id FROM {name}")).await == ["7"]
                    }
                    None => {
                        sequences(&self.shell.path("var/lib/jetsink/archive").join(name)) == [1]
                    }
                };
                ensure(is_stored, service.log())
            },
        )
        .await;
    }

    pub(super) async fn assert_both_pipelines_share_advisories(&self) {
        let stream = self.shell.client.stream_info("advisories-pipelines").await;
        assert_eq!(stream["state"]["consumer_count"], 2);
    }
}

pub(super) async fn stop(service: Job) {
    service.signal(Signal::TERM);
    service.ends().await.assert_success();
}
