//! Logical types: what a number or some bytes mean.

use apache_avro::Schema;
use apache_avro::schema::UuidSchema;

pub(super) use crate::codecs::logical::{Decimal, Time, Unit};

/// A logical type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Logical {
    /// A number.
    Time(Time),
    /// Bytes. Without a scale, each value has its own. The precision is the most digits that may be
    /// written.
    Decimal { scale: Option<i64>, precision: Option<usize> },
    /// 16 bytes.
    Uuid,
    /// 12 bytes.
    Duration,
}

impl Logical {
    pub(super) const fn is_time(self) -> bool {
        matches!(self, Self::Time(_))
    }

    pub(super) fn of(schema: &Schema) -> Option<Self> {
        Some(match schema {
            Schema::Date => Self::Time(Time::Date),
            Schema::TimeMillis => Self::Time(Time::OfDay(Unit::MILLIS)),
            Schema::TimeMicros => Self::Time(Time::OfDay(Unit::MICROS)),
            Schema::TimestampMillis => Self::Time(Time::Utc(Unit::MILLIS)),
            Schema::TimestampMicros => Self::Time(Time::Utc(Unit::MICROS)),
            Schema::TimestampNanos => Self::Time(Time::Utc(Unit::NANOS)),
            Schema::LocalTimestampMillis => Self::Time(Time::Local(Unit::MILLIS)),
            Schema::LocalTimestampMicros => Self::Time(Time::Local(Unit::MICROS)),
            Schema::LocalTimestampNanos => Self::Time(Time::Local(Unit::NANOS)),
            Schema::Decimal(decimal) => {
                let scale = Some(i64::try_from(decimal.scale).unwrap_or(i64::MAX));
                Self::Decimal { scale, precision: Some(decimal.precision.get()) }
            }
            Schema::BigDecimal => Self::Decimal { scale: None, precision: None },
            Schema::Uuid(UuidSchema::Bytes | UuidSchema::Fixed(_)) => Self::Uuid,
            Schema::Duration(_) => Self::Duration,
            _ => return None,
        })
    }
}

/// A UUID as in RFC 9562.
pub(super) fn uuid(bytes: &[u8]) -> Result<String, String> {
    let uuid = apache_avro::Uuid::from_slice(bytes).map_err(|_| "is not a UUID of 16 bytes")?;
    Ok(uuid.to_string())
}

/// A duration as in ISO 8601, such as `P1M2DT3.004S`.
pub(super) fn duration(bytes: &[u8]) -> Result<String, String> {
    let (&[months, days, millis], []) = bytes.as_chunks::<4>() else {
        return Err("is not a duration of 12 bytes".to_owned());
    };
    let [months, days, millis] = [months, days, millis].map(u32::from_le_bytes);
    let (seconds, fraction) = Unit::MILLIS.split(millis.into());
    Ok(format!("P{months}M{days}DT{seconds}{fraction}S"))
}
