//! Records with type parameters, for which `Record` cannot be derived.

/// The items of `Record` for a struct of up to six fields. It is stored as their tuple.
#[doc(hidden)]
#[macro_export]
macro_rules! generic_record {
    ($name:literal, $($field:ident: $of:ty),+) => {
        type View<'a> = Self;

        fn encode(view: &Self, out: &mut Vec<u8>) {
            $(<$of>::encode(&view.$field, out);)+
        }

        fn decode(input: &mut &[u8]) -> Result<Self, gear_core::api::Malformed> {
            Ok(Self { $($field: <$of>::decode(input)?),+ })
        }

        fn bytes_on_heap(view: &Self) -> usize {
            0 $(+ <$of>::bytes_on_heap(&view.$field))+
        }

        fn type_name(out: &mut String) {
            out.push_str($name);
            <($($of),+)>::type_name(out);
        }

        fn type_fields(out: &mut String) {
            out.push_str($name);
            <($($of),+)>::type_fields(out);
        }

        fn stored_type(
            stored: &mut gear_core::api::conversion::StoredType<'_>,
        ) -> Option<gear_core::api::conversion::Conversion> {
            stored.take($name)?;
            <($($of),+)>::stored_type(stored)
        }
    };
}
