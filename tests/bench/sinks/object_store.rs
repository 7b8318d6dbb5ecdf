//! The object_store sink, and a bare loop: it encodes the same records with `serde_json` or the `parquet` crate, and uploads objects of as many
//! messages with the same client library.

use std::collections::BTreeMap;

use bytes::Bytes;
use futures_util::{StreamExt as _, stream};
use jetsink_harness::servers::Bucket;
use jetsink_message::envelope::Envelope;
use object_store::ObjectStoreExt as _;
use object_store::aws::{AmazonS3, AmazonS3Builder};
use object_store::client::{ClientOptions, HttpClient, HttpConnector};
use parquet::basic::{Compression, ZstdLevel};
use parquet::data_type::{ByteArray, ByteArrayType, DataType, Int64Type};
use parquet::file::properties::WriterProperties;
use parquet::file::writer::{SerializedFileWriter, SerializedRowGroupWriter};
use parquet::schema::parser::parse_message_type;
use serde::Serialize;
use serde_json::value::RawValue;
use tokio::task::spawn_blocking;
use tokio::time::Instant;

use crate::shared::per_second;
use crate::{IN_FLIGHT, Options, Rates, http, message_of, open, write};

pub(crate) async fn compare(options: &Options) {
    let bucket = Bucket::start().await;
    let client = AmazonS3Builder::new()
        .with_bucket_name("events")
        .with_endpoint(bucket.endpoint())
        .with_allow_http(true)
        .with_access_key_id("jetsink")
        .with_secret_access_key(std::fs::read_to_string(bucket.key()).unwrap())
        .with_http_connector(Connector)
        .build()
        .unwrap();
    for format in ["ndjson", "ndjson.zst", "parquet"] {
        let mut rates = Rates::default();
        for round in 0..options.rounds {
            let folder = format!("{format}-{round}");
            let (sink, batches) = open(&format!(
                "[sink]\ntype = \"object_store\"\n[sink.object_store]\nurl = \"s3://events/{folder}\"\nformat = {format:?}\n\
                 endpoint = {:?}\naccess_key_id = \"jetsink\"\nsecret_access_key_file = {:?}\n",
                bucket.endpoint(),
                bucket.key()
            ))
            .await;
            rates
                .sink
                .push(write(&sink, batches, 0..options.messages).await);
            let messages: Vec<_> = (0..options.messages).map(message_of).collect();
            let groups: Vec<_> = messages
                .chunks(batches.size)
                .map(<[Envelope]>::to_vec)
                .collect();
            let began = Instant::now();
            upload(&client, &folder, format, groups).await;
            rates
                .bare
                .push(per_second(options.messages, began.elapsed()));
        }
        rates.print(format);
    }
}

async fn upload(client: &AmazonS3, folder: &str, format: &'static str, groups: Vec<Vec<Envelope>>) {
    let uploads = groups
        .into_iter()
        .enumerate()
        .map(|(number, group)| async move {
            let object = spawn_blocking(move || match format {
                "ndjson" => lines(&group),
                "ndjson.zst" => {
                    zstd::bulk::compress(&lines(&group), zstd::DEFAULT_COMPRESSION_LEVEL).unwrap()
                }
                _ => columns(&group),
            });
            let path = format!("bare/{folder}/{number}.{format}").into();
            client
                .put(&path, Bytes::from(object.await.unwrap()).into())
                .await
                .unwrap();
        });
    stream::iter(uploads)
        .buffered(IN_FLIGHT)
        .for_each(async |()| {})
        .await;
}

/// The fields of a full record (docs/reference/formats.md#records).
#[derive(Serialize)]
struct Record<'a> {
    subject: &'a str,
    stream: &'a str,
    stream_sequence: u64,
    timestamp: String,
    message_id: Option<&'a str>,
    idempotency_key: String,
    headers: BTreeMap<&'a str, &'a str>,
    payload: &'a RawValue,
}

fn headers(message: &Envelope) -> BTreeMap<&str, &str> {
    message
        .headers
        .iter()
        .map(|(name, value)| (name, std::str::from_utf8(value).unwrap()))
        .collect()
}

fn lines(messages: &[Envelope]) -> Vec<u8> {
    let mut lines = Vec::new();
    for message in messages {
        let (stream, sequence) = (&message.source.stream, message.stream_sequence);
        let record = Record {
            subject: &message.subject,
            stream,
            stream_sequence: sequence,
            timestamp: message.stored_at.rfc3339(),
            message_id: message.message_id(),
            idempotency_key: format!("stream-sequence:{stream}:{sequence}"),
            headers: headers(message),
            payload: serde_json::from_slice(&message.payload).unwrap(),
        };
        serde_json::to_writer(&mut lines, &record).unwrap();
        lines.push(b'\n');
    }
    lines
}

fn columns(messages: &[Envelope]) -> Vec<u8> {
    let schema = "message bare { REQUIRED INT64 stream_sequence; REQUIRED INT64 timestamp_ns; REQUIRED INT64 timestamp (TIMESTAMP(MICROS,true)); \
        REQUIRED BINARY subject (STRING); OPTIONAL BINARY message_id (STRING); REQUIRED BINARY headers (STRING); \
        OPTIONAL BINARY payload (STRING); OPTIONAL BINARY payload_base64 (STRING); }";
    let schema = parse_message_type(schema).unwrap().into();
    let properties =
        WriterProperties::builder().set_compression(Compression::ZSTD(ZstdLevel::default()));
    let mut writer =
        SerializedFileWriter::new(Vec::new(), schema, properties.build().into()).unwrap();
    let mut rows = writer.next_row_group().unwrap();
    let sequence = |message: &Envelope| i64::try_from(message.stream_sequence).ok();
    column::<Int64Type>(&mut rows, messages, true, sequence);
    column::<Int64Type>(&mut rows, messages, true, |message| {
        Some(message.stored_at.0)
    });
    column::<Int64Type>(&mut rows, messages, true, |message| {
        Some(message.stored_at.0 / 1000)
    });
    column::<ByteArrayType>(&mut rows, messages, true, |message| {
        Some(message.subject.as_str().into())
    });
    column::<ByteArrayType>(&mut rows, messages, false, |message| {
        message.message_id().map(ByteArray::from)
    });
    let headers = |message: &Envelope| Some(serde_json::to_vec(&headers(message)).unwrap().into());
    column::<ByteArrayType>(&mut rows, messages, true, headers);
    let payload = |message: &Envelope| {
        std::str::from_utf8(&message.payload)
            .is_ok()
            .then(|| message.payload.clone().into())
    };
    column::<ByteArrayType>(&mut rows, messages, false, payload);
    column::<ByteArrayType>(&mut rows, messages, false, |_| None);
    rows.close().unwrap();
    writer.into_inner().unwrap()
}

fn column<T: DataType>(
    rows: &mut SerializedRowGroupWriter<'_, Vec<u8>>,
    messages: &[Envelope],
    is_required: bool,
    value: impl Fn(&Envelope) -> Option<T::T>,
) {
    let values: Vec<_> = messages.iter().map(value).collect();
    let levels: Vec<_> = values
        .iter()
        .map(|value| i16::from(value.is_some()))
        .collect();
    let values: Vec<_> = values.into_iter().flatten().collect();
    let mut column = rows.next_column().unwrap().unwrap();
    column
        .typed::<T>()
        .write_batch(&values, (!is_required).then_some(&levels), None)
        .unwrap();
    column.close().unwrap();
}

#[derive(Debug)]
struct Connector;

impl HttpConnector for Connector {
    fn connect(&self, _options: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(HttpClient::new(http::client()))
    }
}
