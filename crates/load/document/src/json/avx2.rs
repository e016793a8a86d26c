//! Runs the block scanner with AVX2, which most x86-64 processors have, but a portable build cannot
//! assume.
#![expect(unsafe_code, reason = "uses instructions whose availability is checked at run time")]

use std::arch::x86_64::{
    __m256i, _mm256_cmpeq_epi8, _mm256_loadu_si256, _mm256_min_epu8, _mm256_movemask_epi8,
    _mm256_or_si256, _mm256_set1_epi8, _mm256_xor_si256,
};
use std::ops::{BitOr, BitXor};

use super::blocks::{BLOCK_BYTES, Vector, spans_with};
use super::scan::Span;

/// Returns [`spans_with`] compiled for AVX2, or `None` if the processor cannot run it.
pub(super) fn reader() -> Option<impl Fn(&[u8]) -> Option<Vec<Span>>> {
    #[target_feature(enable = "avx2,bmi1,bmi2")]
    fn spans(text: &[u8]) -> Option<Vec<Span>> {
        spans_with::<Halves>(text)
    }

    let has_all = is_x86_feature_detected!("avx2")
        && is_x86_feature_detected!("bmi1")
        && is_x86_feature_detected!("bmi2");
    // SAFETY: the processor has these features.
    has_all.then_some(|text: &[u8]| unsafe { spans(text) })
}

/// A block in two 256-bit registers. The type is private and used only through [`reader`], so its
/// methods run only after AVX2 has been detected.
#[derive(Clone, Copy)]
struct Halves {
    low: __m256i,
    high: __m256i,
}

/// Applies an instruction to both halves.
macro_rules! on_both_halves {
    ($instruction:ident, $left:expr, $right:expr) => {
        // SAFETY: AVX2 is available wherever `Halves` is used.
        unsafe {
            Halves {
                low: $instruction($left.low, $right.low),
                high: $instruction($left.high, $right.high),
            }
        }
    };
}

impl Vector for Halves {
    #[inline(always)]
    fn of(bytes: &[u8; BLOCK_BYTES]) -> Self {
        let first = bytes.as_ptr().cast::<__m256i>();
        // SAFETY: AVX2 is available wherever `Halves` is used. The two loads read exactly the 64
        // bytes of the block, and need no alignment.
        unsafe { Self { low: _mm256_loadu_si256(first), high: _mm256_loadu_si256(first.add(1)) } }
    }

    #[inline(always)]
    fn splat(byte: u8) -> Self {
        // SAFETY: AVX2 is available wherever `Halves` is used.
        let half = unsafe { _mm256_set1_epi8(byte.cast_signed()) };
        Self { low: half, high: half }
    }

    #[inline(always)]
    fn equal(self, byte: u8) -> Self {
        let other = Self::splat(byte);
        on_both_halves!(_mm256_cmpeq_epi8, self, other)
    }

    #[inline(always)]
    fn at_most(self, max: u8) -> Self {
        let max = Self::splat(max);
        let smaller = on_both_halves!(_mm256_min_epu8, self, max);
        on_both_halves!(_mm256_cmpeq_epi8, self, smaller)
    }

    #[inline(always)]
    fn mask(self) -> u64 {
        // SAFETY: AVX2 is available wherever `Halves` is used.
        let low = unsafe { _mm256_movemask_epi8(self.low) };
        // SAFETY: AVX2 is available wherever `Halves` is used.
        let high = unsafe { _mm256_movemask_epi8(self.high) };
        u64::from(high.cast_unsigned()) << 32 | u64::from(low.cast_unsigned())
    }
}

impl BitOr for Halves {
    type Output = Self;

    #[inline(always)]
    fn bitor(self, other: Self) -> Self {
        on_both_halves!(_mm256_or_si256, self, other)
    }
}

impl BitXor for Halves {
    type Output = Self;

    #[inline(always)]
    fn bitxor(self, other: Self) -> Self {
        on_both_halves!(_mm256_xor_si256, self, other)
    }
}
