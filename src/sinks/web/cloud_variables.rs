//! Validates the environment variables of AWS, Google Cloud and Azure, and passes them to the
//! client builders of the object_store library.
//!
//! The library's own `from_env` treats an empty variable as set, and panics later on a value that
//! is invalid in a URL or a header.

use std::str::FromStr;

use jetsink_base::value::Checks;
use jetsink_base::variable;
use object_store::aws::AmazonS3Builder;
use object_store::azure::MicrosoftAzureBuilder;
use object_store::gcp::GoogleCloudStorageBuilder;

/// Parts of the names of variables that hold a URL.
const URL_NAME_PARTS: [&str; 4] = ["ENDPOINT", "BASE_URL", "AUTHORITY_HOST", "FULL_URI"];

/// A variable whose value cannot work. The error does not quote the value.
#[derive(Debug, thiserror::Error)]
#[error("the environment variable {name} {problem}")]
pub struct InvalidVariable {
    name: String,
    problem: &'static str,
}

/// A builder with the variables `AWS_…`. An invalid variable is ignored if its name contains one of
/// `overridden`, since a setting replaces it.
pub fn aws(overridden: &[&str]) -> Result<AmazonS3Builder, InvalidVariable> {
    let mut builder = AmazonS3Builder::new();
    for (key, value) in settings(&["AWS_"], overridden)? {
        builder = builder.with_config(key, value);
    }
    Ok(builder)
}

pub fn google() -> Result<GoogleCloudStorageBuilder, InvalidVariable> {
    let mut builder = GoogleCloudStorageBuilder::new();
    if let Some(path) = variable::read("SERVICE_ACCOUNT") {
        builder = builder.with_service_account_path(path);
    }
    for (key, value) in settings(&["GOOGLE_"], &[])? {
        builder = builder.with_config(key, value);
    }
    Ok(builder)
}

pub fn azure() -> Result<MicrosoftAzureBuilder, InvalidVariable> {
    let mut builder = MicrosoftAzureBuilder::new();
    for (key, value) in settings(&["AZURE_", "IDENTITY_ENDPOINT"], &[])? {
        builder = builder.with_config(key, value);
    }
    Ok(builder)
}

/// Reads the variables that begin with one of `prefixes` and that the library knows as a `Key`. An
/// invalid value is an error, unless the variable's name contains one of `overridden`.
fn settings<Key: FromStr>(
    prefixes: &[&str],
    overridden: &[&str],
) -> Result<Vec<(Key, String)>, InvalidVariable> {
    let mut settings = Vec::new();
    for prefix in prefixes {
        let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
        for name in names.filter(|name| name.starts_with(prefix)) {
            let key = name.to_ascii_lowercase().parse().ok();
            let Some((key, value)) = key.zip(variable::read(&name)) else {
                continue;
            };
            match find_problem(&name, &value) {
                None => settings.push((key, value)),
                Some(_) if overridden.iter().any(|part| name.contains(part)) => {}
                Some(problem) => return Err(InvalidVariable { name, problem }),
            }
        }
    }
    Ok(settings)
}

/// Describes why a value is invalid, as the end of a sentence that begins with the variable's name.
fn find_problem(name: &str, value: &str) -> Option<&'static str> {
    if value.contains(char::REPLACEMENT_CHARACTER) {
        return Some("is not UTF-8 text");
    }
    let is_json = name == "GOOGLE_SERVICE_ACCOUNT_KEY";
    if !is_json && value.contains(char::is_control) {
        return Some("contains a line break or another control character");
    }
    let is_switch = name.contains("_USE_");
    if !is_switch && URL_NAME_PARTS.iter().any(|part| name.contains(part)) && !is_web_url(value) {
        return Some("is not an http:// or https:// URL");
    }
    let is_in_host = name.ends_with("_REGION") || name.ends_with("_ACCOUNT_NAME");
    let fits_host =
        |character: char| character.is_ascii_alphanumeric() || "-_.".contains(character);
    (is_in_host && !value.chars().all(fits_host))
        .then_some("contains a space, a quote or another character that its value cannot have")
}

fn is_web_url(text: &str) -> bool {
    let uri = text.parse::<axum::http::Uri>();
    url::Url::parse(text).is_ok()
        && uri.is_ok_and(|uri| matches!(uri.scheme_str(), Some("http" | "https")))
}

/// Refuses a plain endpoint of S3, which the setting `key` can name, if `AWS_ALLOW_HTTP` forbids one.
pub fn check_aws_allows_http(key: &str, endpoint: &str, checks: &mut Checks<'_>) {
    let value = variable::read("AWS_ALLOW_HTTP");
    let forbids_http = value.is_some_and(|value| value.eq_ignore_ascii_case("false"));
    if forbids_http && endpoint.starts_with("http://") {
        let remedy = "write the endpoint with https://";
        checks.refuse_plain_endpoint(key, "AWS_ALLOW_HTTP=false", remedy);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_values_that_cannot_work_are_refused() {
        for (name, value, is_valid) in [
            ("AWS_ENDPOINT_URL", "http://127.0.0.1:9000", true),
            ("AWS_ENDPOINT_URL", "minio:9000", false),
            ("AWS_ENDPOINT_URL_S3", "http://minio:9000 ", false),
            ("AWS_REGION", "eu-central-1", true),
            ("AWS_REGION", "\"eu-central-1\"", false),
            ("AWS_SESSION_TOKEN", "one\ntwo", false),
            ("AZURE_USE_FABRIC_ENDPOINT", "true", true),
            ("GOOGLE_SERVICE_ACCOUNT_KEY", "{\n}", true),
        ] {
            assert_eq!(
                find_problem(name, value).is_none(),
                is_valid,
                "{name}={value}"
            );
        }
    }
}
