//! Numbers that add up exactly, in any order.

use std::ops::{AddAssign, SubAssign};
use std::time::Duration;

use serde::{Deserialize, Serialize};

const BILLION: f64 = 1e9;

/// A fixed-point number in billionths. It represents nanoseconds and cents exactly and, unlike with
/// floating point, a sum does not depend on the order of its terms.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Default, Serialize, Deserialize)]
#[serde(from = "(i64, u64)", into = "(i64, u64)")]
pub struct Fixed(i128);

impl Fixed {
    /// The number `billionths` / 10⁹.
    #[must_use]
    pub const fn from_billionths(billionths: i128) -> Self {
        Self(billionths)
    }

    /// The number times 10⁹.
    #[must_use]
    pub const fn billionths(self) -> i128 {
        self.0
    }

    /// The nearest representable number; 0 for NaN.
    #[must_use]
    #[expect(clippy::cast_possible_truncation, reason = "saturates")]
    pub fn new(value: f64) -> Self {
        let billionths = value * BILLION;

        // Converting to 64 bits is one instruction, whereas `round` and a conversion to 128 bits
        // are library calls. Below 10¹⁵, an `f64` is precise enough to round by adding one half.
        if billionths.abs() < 1e15 {
            return Self(i128::from((billionths + 0.5_f64.copysign(billionths)) as i64));
        }
        Self(billionths.round() as i128)
    }

    /// As a floating-point number.
    #[must_use]
    #[expect(clippy::cast_precision_loss, reason = "people look at a few digits")]
    pub fn get(self) -> f64 {
        match i64::try_from(self.0) {
            Ok(billionths) => billionths as f64 / BILLION,
            Err(_) => self.get_large(),
        }
    }

    /// A conversion from 128 bits is a library call. If this function were inlined, the compiler
    /// could make that call for small numbers too.
    #[cold]
    #[inline(never)]
    #[expect(clippy::cast_precision_loss, reason = "people look at a few digits")]
    fn get_large(self) -> f64 {
        self.0 as f64 / BILLION
    }

    /// As a duration, if it counts seconds; negative numbers are zero.
    #[must_use]
    pub fn duration(self) -> Duration {
        Duration::from_nanos(u64::try_from(self.0.max(0)).unwrap_or(u64::MAX))
    }
}

impl From<u64> for Fixed {
    fn from(count: u64) -> Self {
        Self(i128::from(count) * 1_000_000_000)
    }
}

impl AddAssign for Fixed {
    fn add_assign(&mut self, other: Self) {
        self.0 = self.0.saturating_add(other.0);
    }
}

impl SubAssign for Fixed {
    fn sub_assign(&mut self, other: Self) {
        self.0 = self.0.saturating_sub(other.0);
    }
}

impl From<Duration> for Fixed {
    /// In seconds.
    fn from(time: Duration) -> Self {
        Self(time.as_nanos().cast_signed())
    }
}

/// MessagePack has no 128-bit integers, so a number is serialized as its high and low halves.
impl From<(i64, u64)> for Fixed {
    fn from((high, low): (i64, u64)) -> Self {
        Self((i128::from(high) << 64) | i128::from(low))
    }
}

impl From<Fixed> for (i64, u64) {
    #[expect(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the two halves are the whole number"
    )]
    fn from(number: Fixed) -> Self {
        ((number.0 >> 64) as i64, number.0 as u64)
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    #[test]
    fn tenths_add_up() {
        let mut sum = Fixed::default();
        (0..10).for_each(|_| sum += Fixed::new(0.1));

        assert_eq!(sum, Fixed::new(1.0));
        assert_eq!(Fixed::new(f64::NAN), Fixed::default());
    }

    proptest! {
        #[test]
        fn small_numbers_convert_like_large_ones(number in any::<i128>(), shift in 0u32..128) {
            let number = Fixed(number >> shift);
            prop_assert_eq!(number.get().to_bits(), number.get_large().to_bits());
        }

        #[test]
        fn the_serialized_halves_round_trip(number in any::<i128>()) {
            let halves: (i64, u64) = Fixed(number).into();
            prop_assert_eq!(Fixed::from(halves), Fixed(number));
        }
    }
}
