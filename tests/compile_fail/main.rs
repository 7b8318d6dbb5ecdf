//! Programs that must not build: the compiler proves that no code can settle a message without proof.
//!
//! Each program tries to break one rule. `//~ E0599` at the end of a line is the error that the compiler must find there. A
//! program with another error, or with an error at another place, proves nothing.

#[cfg(test)]
#[expect(dead_code, reason = "that it builds is the test")]
mod lawful_way;

#[cfg(test)]
mod seal {
    use std::collections::BTreeSet;
    use std::fs;
    use std::path::{Path, PathBuf};
    use std::process::Command;

    use serde_json::Value;

    /// The newest library that cargo has built of lib.rs, since older ones may have older code. An `.rmeta` without its `.rlib`
    /// is from `cargo check`. A program that is compiled with it does not find the other libraries.
    fn library() -> PathBuf {
        let this = std::env::current_exe().unwrap();
        let files = fs::read_dir(this.parent().unwrap())
            .unwrap()
            .map(|entry| entry.unwrap().path());
        let own = files.filter(|path| {
            let name = path.file_name().unwrap().to_string_lossy();
            name.starts_with("libjetsink_compile_fail-") && name.ends_with(".rlib")
        });
        let newest =
            own.max_by_key(|path| fs::metadata(path).and_then(|file| file.modified()).unwrap());
        newest.unwrap().with_extension("rmeta")
    }

    /// What the compiler says of a program, as lines of JSON.
    fn compile(program: &Path, library: &Path) -> String {
        let output = Command::new("rustc")
            .args([
                "--edition",
                "2024",
                "--emit",
                "metadata",
                "--error-format",
                "json",
                "-o",
                "/dev/null",
            ])
            .arg("-L")
            .arg(format!(
                "dependency={}",
                library.parent().unwrap().display()
            ))
            .arg("--extern")
            .arg(format!("jetsink={}", library.display()))
            .arg(program)
            .output();
        String::from_utf8(output.unwrap().stderr).unwrap()
    }

    /// Line and code of each error. An error without a code only follows from another error.
    fn found(messages: &str) -> BTreeSet<(u64, String)> {
        let messages = messages
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let errors = messages
            .filter(|message| message["level"] == "error")
            .filter_map(|error| {
                let code = error["code"]["code"].as_str()?.to_owned();
                let place = error["spans"]
                    .as_array()?
                    .iter()
                    .find(|span| span["is_primary"] == true)?;
                Some((place["line_start"].as_u64()?, code))
            });
        errors.collect()
    }

    /// The errors that the program names in its `//~` comments.
    fn expected(program: &Path) -> BTreeSet<(u64, String)> {
        let text = fs::read_to_string(program).unwrap();
        let mut errors = BTreeSet::new();
        for (number, line) in (1..).zip(text.lines()) {
            if let Some((_, codes)) = line.split_once("//~ ") {
                errors.extend(codes.split(' ').map(|code| (number, code.to_owned())));
            }
        }
        errors
    }

    #[test]
    fn attempts_to_break_the_seal_do_not_compile() {
        let library = library();
        let folder = Path::new(env!("CARGO_MANIFEST_DIR")).join("programs");
        let mut count = 0;
        for program in fs::read_dir(folder)
            .unwrap()
            .map(|entry| entry.unwrap().path())
        {
            let messages = compile(&program, &library);
            let expected = expected(&program);
            assert!(
                !expected.is_empty(),
                "{}: it has no `//~` comment",
                program.display()
            );
            assert_eq!(
                found(&messages),
                expected,
                "{}:\n{messages}",
                program.display()
            );
            count += 1;
        }
        assert!(count > 0, "no program was found");
    }
}
