//! Tests that two releases of a type can decode each other's encoding.

use super::*;
use crate::{tagged_enum, tagged_struct};

#[derive(Clone, Debug, PartialEq)]
struct Old {
    name: String,
    hosts: Vec<ArcStr>,
}

#[derive(Clone, Debug, PartialEq)]
struct New {
    name: String,
    hosts: Vec<ArcStr>,
    timeout: Option<u32>,
}

#[derive(Debug, PartialEq)]
enum Shape {
    Point,
    Circle(u32),
    Line { from: i32, to: i32 },
}

tagged_struct! {
    Old shared { 0 name, 1 hosts }
    New { 0 name, 1 hosts, 2 timeout since 3 }
}
tagged_enum!(Shape { 0 Point, 1 Circle(radius), 2 Line { 0 from, 1 to } since 4 });

fn releases(name: &str, timeout: Option<u32>) -> (Old, New) {
    let (name, hosts) = (name.to_owned(), vec!["h".into(), "h".into()]);
    let old = Old {
        name: name.clone(),
        hosts: hosts.clone(),
    };
    let new = New {
        name,
        hosts,
        timeout,
    };
    (old, new)
}

fn store(value: &impl Tagged, level: u32) -> Vec<u8> {
    Encoder::stored(Vec::new(), level).finish(value)
}

fn load<T: Tagged>(bytes: &[u8]) -> Result<T, DecodeError> {
    Decoder::stored(bytes, None).finish()
}

#[test]
fn layout_is_length_mask_values() {
    let (old, _) = releases("a", None);
    assert_eq!(store(&old, 2), [8, 0b11, 1, b'a', 2, 0, 1, b'h', 1]);
}

#[test]
fn new_field_is_empty_in_old_data() {
    let (old, new) = releases("a", None);
    assert_eq!(load(&store(&old, 2)), Ok(new.clone()));
    assert_eq!(load(&store(&new, 3)), Ok(old));
}

#[test]
fn unknown_field_is_rejected_in_storage_and_skipped_in_messages() {
    let (old, new) = releases("a", Some(300));
    let unknown = Err(DecodeError::Unknown("Old"));
    assert_eq!(load::<Old>(&store(&new, 3)), unknown);
    let message = Encoder::message(Vec::new()).finish(&(new, 7_u32));
    assert_eq!(Decoder::message(&message).finish(), Ok((old, 7_u32)));
}

#[test]
fn data_above_the_level_is_omitted_and_reported() {
    fn required(value: &impl Tagged) -> u32 {
        let mut encoder = Encoder::stored(Vec::new(), 2);
        value.encode(&mut encoder);
        encoder.required_level()
    }
    let (old, new) = releases("a", Some(300));
    assert_eq!(load(&store(&new, 2)), Ok(old));
    assert_eq!(required(&new), 3);
    assert_eq!(required(&releases("a", None).1), 1);
    assert_eq!(required(&Shape::Line { from: 0, to: 1 }), 4);
}

#[test]
fn variants_round_trip() {
    let line = Shape::Line { from: -1, to: 0 };
    let shapes = vec![Shape::Point, Shape::Circle(0), line];
    assert_eq!(load(&store(&shapes, 4)), Ok(shapes));
    assert_eq!(load::<Shape>(&[3]), Err(DecodeError::Unknown("Shape")));
}

#[test]
fn long_structs_round_trip_and_truncation_is_rejected() {
    for length in [0, 110, 120, 130, 16_380] {
        let (_, new) = releases(&"x".repeat(length), Some(0));
        let bytes = store(&new, 3);
        assert_eq!(load(&bytes), Ok(new));
        assert!(load::<New>(&bytes[..bytes.len() - 1]).is_err());
        assert!(load::<New>(&[&bytes[..], &[0]].concat()).is_err());
    }
}

#[test]
fn equal_shared_values_are_stored_once() {
    let value = |name| Arc::new(releases(name, None).0);
    let first = value("a");
    let values = vec![Arc::clone(&first), value("b"), value("a"), first];
    let record = (values, vec![ArcStr::from("i"), "i".into()]);
    let loaded: (Vec<Arc<Old>>, Vec<ArcStr>) = load(&store(&record, 2)).unwrap();
    assert_eq!(loaded, record);
    let (values, texts) = loaded;
    assert!(Arc::ptr_eq(&values[0], &values[2]) && Arc::ptr_eq(&values[0], &values[3]));
    assert!(ArcStr::ptr_eq(&texts[0], &texts[1]));
}

#[test]
fn impossible_lengths_and_references_are_rejected() {
    let huge = [0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x80, 0x10];
    assert_eq!(load::<Vec<u8>>(&huge), Err(DecodeError::Invalid("length")));
    assert_eq!(load::<Old>(&huge), Err(DecodeError::Invalid("length")));
    assert_eq!(load::<ArcStr>(&[1]), Err(DecodeError::Invalid("reference")));
}
