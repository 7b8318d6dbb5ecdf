//! Schemas as people save them, and what they are told about a wrong one.

use std::fs;

use prost_reflect::prost::Message;
use prost_reflect::prost_types::FileDescriptorSet;
use tempfile::TempDir;

use super::{LIMIT, fixture, open, outcome};
use crate::transform::decode::{Encoding, ProtobufSettings};

const EVENT: &str = "// Größe\nsyntax = \"proto3\";\npackage app;\nimport \"common/id.proto\";\n\
                     message Event {\n\tId id = 1; // the key\n}";
const ID: &str = "syntax = \"proto3\";\npackage app;\nmessage Id { int32 value = 1; }\n";
const BODY: &[u8] = b"\x0a\x02\x08\x07";
const JSON: &str = r#"{"id":{"value":7}}"#;

struct SchemaDirectory(TempDir);

impl SchemaDirectory {
    fn with(files: &[(&str, &[u8])]) -> Self {
        let directory = tempfile::tempdir().unwrap();
        for (name, content) in files {
            let path = directory.path().join(name);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, content).unwrap();
        }
        Self(directory)
    }

    fn compile(&self, message: &str, files: &[&str], import_paths: &[&str]) -> String {
        let paths = |names: &[&str]| names.iter().map(|name| self.0.path().join(name)).collect();
        self.decode(&ProtobufSettings {
            message: Some(message.to_owned()),
            proto_files: paths(files),
            import_paths: paths(import_paths),
            descriptor_file: None,
        })
    }

    /// The JSON of [`BODY`], or the error without the path of the directory.
    fn decode(&self, settings: &ProtobufSettings) -> String {
        let directory = format!("{}/", self.0.path().display());
        match open(&[Encoding::Protobuf], settings, LIMIT) {
            Ok(decoder) => outcome(&decoder, BODY),
            Err(error) => error.to_string().replace(&directory, ""),
        }
    }
}

fn load_set(content: &[u8]) -> String {
    let directory = SchemaDirectory::with(&[("set", content)]);
    directory.decode(&ProtobufSettings {
        message: Some("kinds.WellKnown".to_owned()),
        descriptor_file: Some(directory.0.path().join("set")),
        ..ProtobufSettings::default()
    })
}

#[test]
fn proto_files_are_read_as_editors_save_them() {
    let savers: [fn(&str) -> Vec<u8>; 3] = [
        |text| text.into(),
        |text| format!("\u{feff}{}", text.replace('\n', "\r\n")).into(),
        |text| {
            format!("\u{feff}{text}")
                .encode_utf16()
                .flat_map(u16::to_le_bytes)
                .collect()
        },
    ];
    for save in savers {
        let directory = SchemaDirectory::with(&[
            ("event.proto", &save(EVENT)),
            ("common/id.proto", &save(ID)),
        ]);
        assert_eq!(directory.compile("app.Event", &["event.proto"], &[]), JSON);
    }
}

#[test]
fn imports_are_found_in_the_import_paths() {
    let directory = SchemaDirectory::with(&[
        ("api/v1/event.proto", EVENT.as_bytes()),
        ("api/common/id.proto", ID.as_bytes()),
    ]);
    let both = ["api/common/id.proto", "api/v1/../v1/event.proto"];
    assert_eq!(directory.compile("app.Event", &both, &["api/"]), JSON);
    assert_eq!(
        directory.compile("app.Event", &["api/v1/event.proto"], &[]),
        "proto_files: event.proto:4:1: import 'common/id.proto' not found; add the directory in \
         which this path begins to import_paths"
    );
}

#[test]
fn files_of_a_config_map_are_read_through_their_links() {
    let event = EVENT.replace("common/", "");
    let directory =
        SchemaDirectory::with(&[("..data/a", event.as_bytes()), ("..data/b", ID.as_bytes())]);
    for (target, link) in [("..data/a", "event.proto"), ("..data/b", "id.proto")] {
        std::os::unix::fs::symlink(target, directory.0.path().join(link)).unwrap();
    }
    assert_eq!(directory.compile("app.Event", &["event.proto"], &[]), JSON);
}

#[test]
fn mistakes_in_proto_files_are_named() {
    let directory = SchemaDirectory::with(&[
        ("id.proto", ID.as_bytes()),
        ("other/id.proto", ID.as_bytes()),
        (
            "syntax.proto",
            b"syntax = \"proto3\";\nmessage A { int32 a = 1 }",
        ),
        (
            "name.proto",
            b"syntax = \"proto3\";\nmessage A { B b = 1; }",
        ),
        ("new.proto", b"edition = \"2023\";\nmessage A {}"),
        ("latin1.proto", b"\n// Gr\xf6\xdfe"),
        ("empty.proto", b""),
    ]);
    for (files, expected) in [
        (
            &["id.proto"][..],
            "message: the schema has no message Id; did you mean app.Id?",
        ),
        (&["empty.proto"], "message: the schema has no messages"),
        (
            &["absent.proto"],
            "proto_files: cannot read absent.proto: No such file",
        ),
        (&["other"], "proto_files: cannot read other: Is a directory"),
        (
            &["latin1.proto"],
            "proto_files: cannot read latin1.proto: line 2 is not UTF-8",
        ),
        (
            &["syntax.proto"],
            "proto_files: syntax.proto:2:25: expected ';' or '['",
        ),
        (
            &["name.proto"],
            "proto_files: name.proto:2:13: name 'B' is not defined",
        ),
        (
            &["new.proto"],
            "proto_files: new.proto uses editions; jetsink reads only proto2",
        ),
    ] {
        let error = directory.compile("Id", files, &[]);
        assert!(error.starts_with(expected), "{error}");
    }
    let error = directory.compile("app.Id", &["other/id.proto", "id.proto"], &[]);
    assert!(error.starts_with("proto_files: other/id.proto and id.proto have the same name"));
    let error = directory.compile("app.Id", &["id.proto"], &["absent"]);
    assert!(error.starts_with("import_paths: cannot read absent: No such file"));
}

#[test]
fn a_descriptor_set_needs_all_imports_but_the_well_known_types() {
    let whole = fs::read(fixture("schema.binpb")).unwrap();
    let without = |prefix: &str| {
        let mut set = FileDescriptorSet::decode(whole.as_slice()).unwrap();
        set.file.retain(|file| !file.name().starts_with(prefix));
        load_set(&set.encode_to_vec())
    };
    assert_eq!(
        without("google/"),
        r#"{"times":["1970-01-01T00:00:07Z"],"durations":[],"anys":[]}"#
    );
    assert_eq!(
        without("shop/"),
        "descriptor_file: the set lacks shop/order.proto, which kinds/modern.proto imports; write \
         it with `protoc --include_imports`"
    );
}

#[test]
fn a_file_that_is_no_usable_descriptor_set_is_named() {
    for content in [ID.as_bytes(), b"", b"\x0a\x03\x62\x01x"] {
        let error = load_set(content);
        assert!(
            error.starts_with("descriptor_file: set is not a descriptor set"),
            "{error}"
        );
    }
    assert_eq!(
        load_set(b"\x0a\x0d\x0a\x01a\x62\x08editions"),
        "descriptor_file: a uses editions; jetsink reads only proto2 and proto3, so give it a copy of the \
         file in the syntax proto3, with the same field numbers"
    );
}
