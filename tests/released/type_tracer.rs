//! Records the structure of deserializable types, for [`types`](crate::types).
//!
//! A type is deserialized from a [`Reader`], which has no data: it makes up a small value of
//! each requested type and records the request. This is repeated until every variant of every enum
//! was read. (The crate `serde-reflection` is similar, but identifies types by their short name,
//! which several types here share.)

use std::any::type_name;
use std::collections::BTreeMap;

use serde::de::value::Error;
use serde::de::{self, DeserializeOwned, DeserializeSeed, IntoDeserializer, Visitor};
use serde::{Serialize, forward_to_deserialize_any};

use crate::types::{Types, Variant};
use tumen_model::level::{MISSING_VARIANT, Roots};

/// More than enough to read every variant of every type.
const READS_MAX: usize = 10_000;

#[derive(Default)]
pub(crate) struct Tracer {
    pub(crate) types: Types,
    /// The values that were made up, encoded, each with the name of its root.
    pub(crate) samples: Vec<(String, Vec<u8>)>,
    /// The last number that was made up. Neighbours differ, so that the bytes show their order.
    number: u8,
    /// By type: which variants were read with everything in them; a struct has one variant.
    complete: BTreeMap<&'static str, Vec<bool>>,
    /// The types that are being read, each inside the previous one.
    open: Vec<&'static str>,
    /// How many of those are inside of themselves. Then nothing is recorded, and lists are empty.
    recursions: usize,
    /// Whether the current read ended at a variant that the level does not have.
    interrupted: bool,
}

/// A type that was read.
#[derive(Default)]
struct Seen {
    ty: String,
    complete: bool,
}

type Fields = Vec<(String, Seen)>;

impl Roots for Tracer {
    fn root<T: Serialize + DeserializeOwned>(&mut self, name: &str) {
        for _ in 0..READS_MAX {
            let mut seen = Seen::default();
            self.number = 0;
            match T::deserialize(Reader(self, &mut seen)) {
                Ok(value) => {
                    let bytes = postcard::to_stdvec(&value).unwrap();
                    self.samples.push((name.to_owned(), bytes));
                }
                Err(error) if error.to_string() == MISSING_VARIANT => {
                    self.interrupted = false;
                    continue;
                }
                Err(error) => {
                    panic!("{name}: a small {} is refused: {error}", type_name::<T>());
                }
            }
            if seen.complete {
                let before = self.types.roots.insert(name.to_owned(), seen.ty);
                assert_eq!(before, None, "two roots are named {name}");
                return;
            }
        }
        panic!("{name}: not every variant was read in {READS_MAX} reads");
    }
}

impl Tracer {
    /// Reads the enum or (without `variants`) struct `T`; `read` receives the variant's number.
    fn named<T>(
        &mut self,
        seen: &mut Seen,
        variants: &[&str],
        read: impl FnOnce(Parts<'_>, u32) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let name = type_name::<T>();
        seen.ty = name.to_owned();
        for module in [
            "tumen_",
            "alloc::string::",
            "alloc::vec::",
            "core::result::",
        ] {
            seen.ty = seen.ty.replace(module, "");
        }
        let count = variants.len().max(1);
        let complete = self.complete.entry(name).or_insert(vec![false; count]);
        let missing = complete.iter().position(|complete| !complete);
        let recursion = usize::from(self.open.contains(&name));
        self.recursions += recursion;
        let recording = self.recursions == 0;
        // The first variant of a recursive type is one that ends it.
        let variant = missing.filter(|_| recording).unwrap_or(0);

        self.open.push(name);
        let mut fields = Fields::new();
        let value = read(Parts::new(self, &mut fields), variant as u32);
        self.open.pop();
        self.recursions -= recursion;

        seen.complete = true;
        if self.interrupted {
            return value;
        }
        if recording {
            let complete = self.complete.entry(name).or_default();
            if value
                .as_ref()
                .is_err_and(|e| e.to_string() == MISSING_VARIANT)
            {
                complete[variant] = true;
                self.interrupted = true;
                return value;
            }
            complete[variant] = fields.iter().all(|(_, seen)| seen.complete);
            seen.complete = complete.iter().all(|complete| *complete);
            let known = self.types.named.entry(seen.ty.clone()).or_default();
            known.resize(known.len().max(variant + 1), Variant::default());
            known[variant] = Variant {
                name: variants.get(variant).copied().unwrap_or("").to_owned(),
                fields: fields.into_iter().map(|(f, seen)| (f, seen.ty)).collect(),
            };
        }
        value
    }
}

/// Returns the parts of a value and records their types.
struct Parts<'a> {
    tracer: &'a mut Tracer,
    /// Empty: they are numbered.
    names: &'static [&'static str],
    left: usize,
    read: &'a mut Fields,
}

impl<'a> Parts<'a> {
    fn new(tracer: &'a mut Tracer, read: &'a mut Fields) -> Self {
        Self {
            tracer,
            names: &[],
            left: 0,
            read,
        }
    }

    fn next<'de, T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        let name = self.names.len().checked_sub(self.left + 1);
        let name = name.map_or(self.read.len().to_string(), |at| self.names[at].to_owned());
        let mut seen = Seen::default();
        let value = seed.deserialize(Reader(self.tracer, &mut seen));
        // A field that the level does not have was not read.
        if !seen.ty.is_empty() {
            self.read.push((name, seen));
        }
        value
    }

    fn next_if_left<'de, T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        if self.left == 0 {
            return Ok(None);
        }
        self.left -= 1;
        self.next(seed).map(Some)
    }
}

impl<'de> de::SeqAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.next_if_left(seed)
    }
}

impl<'de> de::MapAccess<'de> for Parts<'_> {
    type Error = Error;

    fn next_key_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        self.next_if_left(seed)
    }

    fn next_value_seed<T: DeserializeSeed<'de>>(&mut self, seed: T) -> Result<T::Value, Error> {
        self.next(seed)
    }
}

/// Selects the variant with this number.
struct OneVariant<'a>(u32, Parts<'a>);

impl<'de, 'a> de::EnumAccess<'de> for OneVariant<'a> {
    type Error = Error;
    type Variant = Parts<'a>;

    fn variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<(T::Value, Parts<'a>), Error> {
        Ok((seed.deserialize(self.0.into_deserializer())?, self.1))
    }
}

impl<'de> de::VariantAccess<'de> for Parts<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(mut self, seed: T) -> Result<T::Value, Error> {
        self.next(seed)
    }

    fn tuple_variant<V: Visitor<'de>>(self, left: usize, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_seq(Parts { left, ..self })
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let left = names.len();
        visitor.visit_seq(Parts {
            left,
            names,
            ..self
        })
    }
}

/// Deserializes a small value of any type, without any data.
struct Reader<'a>(&'a mut Tracer, &'a mut Seen);

impl Reader<'_> {
    /// Reads an unnamed type (list, map or tuple) of `left` parts.
    fn parts<T>(
        self,
        left: usize,
        show: impl FnOnce(&[String]) -> String,
        read: impl FnOnce(Parts<'_>) -> Result<T, Error>,
    ) -> Result<T, Error> {
        let mut fields = Fields::new();
        let parts = Parts::new(self.0, &mut fields);
        let value = read(Parts { left, ..parts });
        self.1.complete = fields.iter().all(|(_, seen)| seen.complete);
        let types: Vec<_> = fields.into_iter().map(|(_, seen)| seen.ty).collect();
        self.1.ty = show(&types);
        value
    }

    /// A number from 1 to 100.
    fn number(&mut self) -> u8 {
        self.0.number = self.0.number % 100 + 1;
        self.0.number
    }

    /// How many items a list gets.
    fn items(&self) -> usize {
        usize::from(self.0.recursions == 0)
    }
}

/// Methods for types without parts: the recorded name, and the value for a number.
macro_rules! plain {
    ($($method:ident $ty:literal $visit:ident($(|$number:ident| $value:expr)?);)*) => {$(
        #[allow(unused_mut, reason = "a unit takes no number")]
        fn $method<V: Visitor<'de>>(mut self, visitor: V) -> Result<V::Value, Error> {
            *self.1 = Seen { ty: $ty.to_owned(), complete: true };
            $(let $number = self.number();)?
            visitor.$visit($($value)?)
        }
    )*};
}

impl<'de> de::Deserializer<'de> for Reader<'_> {
    type Error = Error;

    plain! {
        deserialize_unit "()" visit_unit();
        deserialize_bool "bool" visit_bool(|n| n % 2 == 1);
        deserialize_i8 "i8" visit_i8(|n| n.cast_signed());
        deserialize_i16 "i16" visit_i16(|n| n.into());
        deserialize_i32 "i32" visit_i32(|n| n.into());
        deserialize_i64 "i64" visit_i64(|n| n.into());
        deserialize_i128 "i128" visit_i128(|n| n.into());
        deserialize_u8 "u8" visit_u8(|n| n);
        deserialize_u16 "u16" visit_u16(|n| n.into());
        // Some are positions in a list, which has one item.
        deserialize_u32 "u32" visit_u32(|_n| 0);
        deserialize_u64 "u64" visit_u64(|n| n.into());
        deserialize_u128 "u128" visit_u128(|n| n.into());
        deserialize_f32 "f32" visit_f32(|n| n.into());
        deserialize_f64 "f64" visit_f64(|n| n.into());
        deserialize_char "char" visit_char(|n| n.into());
        deserialize_str "String" visit_str(|n| &n.to_string());
        deserialize_string "String" visit_str(|n| &n.to_string());
        // As many as a UUID needs.
        deserialize_bytes "Bytes" visit_bytes(|n| &[n; 16]);
        deserialize_byte_buf "Bytes" visit_bytes(|n| &[n; 16]);
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.items() == 0 {
            return visitor.visit_none();
        }
        let value = visitor.visit_some(Reader(self.0, self.1));
        self.1.ty = format!("Option<{}>", self.1.ty);
        value
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let show = |types: &[String]| format!("Vec<{}>", types.join(", "));
        let items = self.items();
        self.parts(items, show, |parts| visitor.visit_seq(parts))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let show = |types: &[String]| format!("Map<{}>", types.join(", "));
        let items = self.items();
        self.parts(items, show, |parts| visitor.visit_map(parts))
    }

    fn deserialize_tuple<V: Visitor<'de>>(self, len: usize, visitor: V) -> Result<V::Value, Error> {
        let show = |types: &[String]| match types {
            [first, _, _, ..] if types.iter().all(|ty| ty == first) => format!("[{first}; {len}]"),
            types => format!("({})", types.join(", ")),
        };
        self.parts(len, show, |parts| visitor.visit_seq(parts))
    }

    fn deserialize_unit_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.0.named(self.1, &[], |_, _| visitor.visit_unit())
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.deserialize_tuple_struct(name, 1, visitor)
    }

    fn deserialize_tuple_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        left: usize,
        visitor: V,
    ) -> Result<V::Value, Error> {
        let read = |parts: Parts<'_>, _| de::VariantAccess::tuple_variant(parts, left, visitor);
        self.0.named(self.1, &[], read)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        names: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let read = |parts: Parts<'_>, _| de::VariantAccess::struct_variant(parts, names, visitor);
        self.0.named(self.1, &[], read)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let read = |parts: Parts<'_>, variant| visitor.visit_enum(OneVariant(variant, parts));
        self.0.named(self.1, variants, read)
    }

    fn deserialize_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Error> {
        Err(de::Error::custom("postcard cannot read this type"))
    }

    forward_to_deserialize_any! { identifier ignored_any }

    fn is_human_readable(&self) -> bool {
        false
    }
}
