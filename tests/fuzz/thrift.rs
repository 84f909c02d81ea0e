//! Calls in the three Thrift encodings, and in the plain JSON of `/apibeta`.

use crate::memory;
use aurora_base::rng::Rng;
use aurora_thrift::catalog::{Collection, FieldDoc, TypeDoc};
use aurora_thrift::message::{decode_call, decode_call_with, encode_call};
use aurora_thrift::protocol::plain_json::{self, PlainJsonInput};
use aurora_thrift::{Protocol, Read, Request};
use serde_json::{Value, json};

/// The memory budget for collections. It is low, so that small inputs reach it.
const BUDGET_BYTES: usize = 8 << 10;

/// Checks the memory usage of `decode`, and the position of its error.
fn checked<T>(input: &[u8], decode: impl FnOnce() -> Read<T>) -> Option<T> {
    // Collections have spare capacity, and strings are not part of the budget.
    let result = memory::within(12 * BUDGET_BYTES + 4 * input.len(), decode);
    result
        .inspect_err(|error| assert!(error.offset() <= input.len(), "{error}"))
        .ok()
}

fn read(method: &str, input: &mut dyn aurora_thrift::Input) -> Read<Option<Request>> {
    input.limit_memory(BUDGET_BYTES);
    Request::read(method, input)
}

fn check_round_trips(seqid: i32, request: &Request) {
    for protocol in Protocol::ALL {
        let call = decode_call(protocol, &encode_call(protocol, seqid, request)).unwrap();
        assert_eq!(call.seqid, seqid);
        let decoded = call.request.unwrap();
        if decoded != *request {
            // NaN equals itself only as text.
            assert_eq!(
                format!("{decoded:?}"),
                format!("{request:?}"),
                "round trip in {protocol:?}"
            );
        }
    }
}

pub(crate) fn check(protocol: Protocol, input: &[u8]) {
    // The server skips the arguments of a caller who may not use the method.
    let skipped = checked(input, || decode_call_with(protocol, input, |_, _| Ok(None)));
    let Some(call) = checked(input, || decode_call_with(protocol, input, read)) else {
        return;
    };
    // Skipping counts nesting differently, so it may fail near the limit.
    if let Some(skipped) = skipped {
        assert_eq!((&skipped.method, skipped.seqid), (&call.method, call.seqid));
    }
    let truncated = &input[..input.trim_ascii_end().len() - 1];
    assert!(
        decode_call(protocol, truncated).is_err(),
        "a truncated call is accepted"
    );
    if let Some(request) = call.request {
        check_round_trips(call.seqid, &request);
    }
}

/// The input is a method, a space and the body.
pub(crate) fn check_plain(input: &[u8]) {
    let (method, body) = input.split_at(input.iter().position(|it| *it == b' ').unwrap_or(0));
    let is_valid = checked(body, || plain_json::check(body)).is_some();
    // Our scanner is more lenient, so only this direction holds.
    if let Ok(value) = serde_json::from_slice::<Value>(body) {
        assert!(is_valid, "valid JSON is rejected");
        if let Value::String(text) = value {
            assert_eq!(plain_json::from_bytes(body), Ok(text));
        }
    }
    let method = String::from_utf8_lossy(method);
    if let Some(Some(request)) = checked(body, || read(&method, &mut PlainJsonInput::new(body))) {
        check_round_trips(0, &request);
    }
}

/// Generates a value from the API's metadata, so that new methods and fields get seeds.
fn sample(of: TypeDoc, rng: &mut Rng) -> Value {
    match of {
        TypeDoc::Bool => json!(rng.one_in(2)),
        TypeDoc::Double => json!(1.5),
        TypeDoc::Enum(it) => json!(it.members[rng.index(it.members.len())].0),
        TypeDoc::I32 | TypeDoc::I64 => json!(rng.below(3)),
        TypeDoc::String => json!("test"),
        TypeDoc::Struct(it) if it.is_union => {
            Value::from_iter([sample_field(&it.fields[rng.index(it.fields.len())], rng)])
        }
        TypeDoc::Struct(it) => it.fields.iter().map(|it| sample_field(it, rng)).collect(),
    }
}

fn sample_field(field: &FieldDoc, rng: &mut Rng) -> (&'static str, Value) {
    let value = sample(field.of, rng);
    let value = match field.collection {
        None => value,
        Some(Collection::List | Collection::Set) => json!([value]),
        Some(Collection::Map) => json!({ "key": value }),
    };
    (field.name, value)
}

/// Returns every method with arguments in plain JSON.
pub(crate) fn calls() -> impl Iterator<Item = (&'static str, String)> {
    let mut rng = Rng::from_seed(1);
    Request::DOCS
        .iter()
        .map(move |it| (it.name, sample(it.arguments, &mut rng).to_string()))
}

pub(crate) fn seeds(protocol: Protocol) -> Vec<Vec<u8>> {
    let encode = |(method, body): (&str, String)| {
        let request = read(method, &mut PlainJsonInput::new(body.as_bytes()));
        encode_call(protocol, 1, &request.unwrap().unwrap())
    };
    let nested: &[u8] = match protocol {
        Protocol::Binary => b"\0\0\0\x01a\x01\0\0\0\x01\x0c\0\x01~~\x03\x20",
        Protocol::Compact => b"\x82\x21\x01\x01a\x1c~~\x01\x20",
        Protocol::Json => b"[1,\"\\ud834\\udd1e\\n\",1,1,{\"1\":{\"rec\":~~\x0c\x30",
    };
    calls().map(encode).chain([nested.to_vec()]).collect()
}

pub(crate) fn plain_seeds() -> Vec<Vec<u8>> {
    let other = [
        r#" "é\ud834\udd1e\n\/""#,
        "getJobs {\"a\":[null,-1e3,[~~\x01\x20",
    ];
    let calls = calls().map(|(method, body)| format!("{method} {body}"));
    calls
        .chain(other.map(String::from))
        .map(String::into_bytes)
        .collect()
}
