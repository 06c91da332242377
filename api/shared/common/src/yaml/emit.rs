//! From JSON to YAML that means the same in versions 1.1 and 1.2.

use libyaml_safer::{Emitter, Encoding, Error, Event, MappingStyle, ScalarStyle, SequenceStyle};
use serde_json::Value;

use super::scalar::{Scalar, is_timestamp};

/// A value as one document, in the layout of `sigs.k8s.io/yaml`.
///
/// # Errors
/// If the emitter refuses an event.
pub fn from_json(value: &Value) -> Result<Vec<u8>, Error> {
    let mut text = Vec::new();
    let mut emitter = Emitter::new();
    emitter.set_output_string(&mut text);
    emitter.set_unicode(true);
    emitter.emit(Event::stream_start(Encoding::Utf8))?;
    emitter.emit(Event::document_start(None, &[], true))?;
    emit(value, &mut emitter)?;
    emitter.emit(Event::document_end(true))?;
    emitter.flush()?;
    drop(emitter);
    Ok(text)
}

fn emit(value: &Value, emitter: &mut Emitter<'_>) -> Result<(), Error> {
    match value {
        Value::String(text) => emitter.emit(string(text)),
        Value::Array(items) => {
            emitter.emit(Event::sequence_start(None, None, true, SequenceStyle::Block))?;
            items.iter().try_for_each(|item| emit(item, emitter))?;
            emitter.emit(Event::sequence_end())
        }
        Value::Object(map) => {
            emitter.emit(Event::mapping_start(None, None, true, MappingStyle::Block))?;
            for (key, value) in map {
                emitter.emit(string(key))?;
                emit(value, emitter)?;
            }
            emitter.emit(Event::mapping_end())
        }
        scalar => emitter.emit(Event::scalar(None, None, &scalar.to_string(), true, true, ScalarStyle::Plain)),
    }
}

fn string(text: &str) -> Event {
    // Other readers take `1:30` for a number in base 60.
    let is_base_60 = text.contains(':') && text.bytes().all(|byte| byte.is_ascii_digit() || b":._+-".contains(&byte));
    let has_other_type = !matches!(Scalar::plain(text), Scalar::String(_)) || is_timestamp(text) || is_base_60;
    let style = match text {
        _ if has_other_type || text == "<<" || text.contains(['\u{85}', '\u{2028}', '\u{2029}']) => {
            ScalarStyle::DoubleQuoted
        }
        _ if text.contains('\n') => ScalarStyle::Literal,
        _ => ScalarStyle::Plain,
    };
    Event::scalar(None, None, text, true, true, style)
}
