//! Classifies the errors of the object_store library as throttling, an outage or a transient fault.

use std::error::Error as StdError;

use jetsink_diagnostics::Detail;
use jetsink_disposition::Fault;
use object_store::Error;
use object_store::client::{HttpError, HttpErrorKind};

use super::transport::Busy;

/// For each cloud, the URL paths of its metadata service, which the client asks when no credentials
/// are configured, and the remedy if that request fails.
const METADATA_SERVICES: [(&[&str], &str); 3] = [
    (
        &["/latest/api/token", "/latest/meta-data/iam"],
        "access_key_id and secret_access_key_file, or the variables AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, \
         which `aws configure export-credentials --format env` prints",
    ),
    (
        &["/computeMetadata/"],
        "the variable GOOGLE_SERVICE_ACCOUNT with the path of its key file",
    ),
    (
        &["/metadata/identity/"],
        "the variable AZURE_STORAGE_ACCOUNT_KEY",
    ),
];
/// The error codes of S3 and Azure for an object in an archive tier.
const ARCHIVED: [&str; 2] = ["InvalidObjectState", "BlobArchived"];
/// The longest text of a store that jetsink shows.
const MAX_ERROR_CHARS: usize = 300;

/// Classifies an error of the client, and adds advice. `address` tells the user where the bucket is
/// configured, such as the name of a setting.
pub fn fault(error: &Error, address: &str) -> Fault {
    if let Some(busy) = causes(error).find_map(|cause| cause.downcast_ref::<Busy>()) {
        return Fault::Throttled {
            detail: busy.to_string().into(),
            retry_after: busy.retry_after,
        };
    }
    let text = Detail::foreign(one_line(error));
    let full_text = error.to_string();
    let mentions_any = |paths: &[&str]| paths.iter().any(|path| full_text.contains(path));
    if let Some((_, remedy)) = METADATA_SERVICES
        .iter()
        .find(|(paths, _)| mentions_any(paths))
    {
        return Fault::sink_down(format!(
            "jetsink has no key for the store, and this machine has no identity in the cloud ({text}); set {remedy}"
        ));
    }
    if has_status(error, 404) || matches!(error, Error::NotFound { .. }) {
        return Fault::sink_down(format!(
            "the store cannot find the bucket or object: {text}; correct {address} or the key, or create the bucket"
        ));
    }
    if is_denied(error) {
        return Fault::sink_down(format!(
            "the store denies the request: {text}; check the key, its permissions (to put, get and list objects) and the clock. \
             If the policy of an S3 bucket demands encryption, set the variable AWS_SERVER_SIDE_ENCRYPTION"
        ));
    }
    let mut http = causes(error).filter_map(|cause| cause.downcast_ref::<HttpError>());
    if http.any(|cause| matches!(cause.kind(), HttpErrorKind::Connect)) {
        // The store's error shows the URL of the request, with its user information.
        let address = full_text
            .split_once("://")
            .and_then(|(_, rest)| rest.split(['/', ' ']).next());
        let address = address.and_then(|authority| authority.rsplit('@').next());
        return Fault::sink_down(text.reworded(format!(
            "cannot connect to {}: {text}",
            address.unwrap_or("the store")
        )));
    }
    Fault::transient(text)
}

/// Whether the key lacks a permission, or is wrong.
pub fn is_denied(error: &Error) -> bool {
    matches!(
        error,
        Error::PermissionDenied { .. } | Error::Unauthenticated { .. }
    ) || has_status(error, 401)
        || has_status(error, 403)
}

/// Whether the store has refused an upload for its missing checksum, as S3 does with Object Lock.
pub fn demands_checksum(error: &Error) -> bool {
    let text = error.to_string().to_ascii_lowercase();
    has_status(error, 400) && (text.contains("content-md5") || text.contains("x-amz-checksum"))
}

/// Whether the object must be restored before it can be read.
pub fn is_archived(error: &Error) -> bool {
    let text = error.to_string();
    ARCHIVED
        .iter()
        .any(|code| text.contains(&format!("<Code>{code}</Code>")))
}

/// Whether the error comes from a response with this HTTP status. The text has to be searched,
/// because the library has no error variant for most statuses, nor for any status of a listing.
pub fn has_status(error: &Error, status: u16) -> bool {
    error
        .to_string()
        .contains(&format!("status code: {status}"))
}

fn causes(error: &Error) -> impl Iterator<Item = &(dyn StdError + 'static)> {
    std::iter::successors(error.source(), |cause| (*cause).source())
}

/// Returns a one-line description: the message of an XML response, or else the innermost cause.
pub fn one_line(error: &Error) -> String {
    let text = causes(error)
        .last()
        .map_or_else(|| error.to_string(), ToString::to_string);
    let message = |text: &str| {
        Some(
            text.split_once("<Message>")?
                .1
                .split_once("</Message>")?
                .0
                .to_owned(),
        )
    };
    let text = message(&text)
        .or_else(|| message(&error.to_string()))
        .unwrap_or(text);
    // The final period is removed because callers continue the sentence.
    text.trim_end_matches('.')
        .chars()
        .map(|character| {
            if character.is_control() {
                ' '
            } else {
                character
            }
        })
        .take(MAX_ERROR_CHARS)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_of_a_store_loses_its_final_period() {
        let error = Error::Generic {
            store: "S3",
            source: "<Message>Access Denied.</Message>".into(),
        };
        assert_eq!(one_line(&error), "Access Denied");
    }
}
