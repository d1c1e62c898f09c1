//! Finds the JSON keys of a type, for filters: some may be missing from an object.

use serde::de::Deserializer;

/// The JSON keys of a type of the API.
pub(crate) fn fields_of<'de, T: serde::Deserialize<'de>>() -> &'static [&'static str] {
    let mut fields: &'static [&'static str] = &[];
    // Always fails, and records the names of the fields before.
    match T::deserialize(FieldProbe(&mut fields)) {
        Ok(_) | Err(_) => fields,
    }
}

/// Records the field names of a type.
struct FieldProbe<'a>(&'a mut &'static [&'static str]);

impl<'de> Deserializer<'de> for FieldProbe<'_> {
    type Error = serde::de::value::Error;

    fn deserialize_any<V: serde::de::Visitor<'de>>(self, _: V) -> Result<V::Value, Self::Error> {
        Err(serde::de::Error::custom("only structs have fields"))
    }

    fn deserialize_struct<V: serde::de::Visitor<'de>>(
        self,
        _: &'static str,
        fields: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Self::Error> {
        *self.0 = fields;
        Err(serde::de::Error::custom("fields recorded"))
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option
        unit unit_struct newtype_struct seq tuple tuple_struct map enum identifier ignored_any
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn fields_of_returns_the_keys_of_a_type() {
        let fields = fields_of::<tumen_dto::eval::EvaluationStub>();
        assert!(fields.contains(&"JobID") && fields.contains(&"WaitUntil"));
    }
}
