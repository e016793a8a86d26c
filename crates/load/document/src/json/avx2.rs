//! The vectors of AVX2, which most x86-64 processors have, but a portable build cannot assume.
#![expect(unsafe_code, reason = "instructions that the processor is asked for at run time")]

use std::arch::x86_64::{
    __m256i, _mm256_cmpeq_epi8, _mm256_loadu_si256, _mm256_min_epu8, _mm256_movemask_epi8,
    _mm256_or_si256, _mm256_set1_epi8, _mm256_xor_si256,
};
use std::ops::{BitOr, BitXor};

use super::blocks::{BLOCK, Vector, spans_with};
use super::scan::Span;

/// As [`spans_with`], if the processor has AVX2.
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

/// Private, so that its functions only run within [`reader`], where AVX2 is present.
#[derive(Clone, Copy)]
struct Halves(__m256i, __m256i);

/// Applies an instruction to both halves.
macro_rules! each {
    ($instruction:ident, $left:expr, $right:expr) => {
        // SAFETY: see `Halves`.
        unsafe { Halves($instruction($left.0, $right.0), $instruction($left.1, $right.1)) }
    };
}

impl Vector for Halves {
    #[inline(always)]
    fn of(bytes: &[u8; BLOCK]) -> Self {
        let first = bytes.as_ptr().cast::<__m256i>();
        // SAFETY: see `Halves`. The block has twice 32 bytes, which need no alignment.
        unsafe { Self(_mm256_loadu_si256(first), _mm256_loadu_si256(first.add(1))) }
    }

    #[inline(always)]
    fn splat(byte: u8) -> Self {
        // SAFETY: see `Halves`.
        let half = unsafe { _mm256_set1_epi8(byte.cast_signed()) };
        Self(half, half)
    }

    #[inline(always)]
    fn equal(self, byte: u8) -> Self {
        let other = Self::splat(byte);
        each!(_mm256_cmpeq_epi8, self, other)
    }

    #[inline(always)]
    fn at_most(self, most: u8) -> Self {
        let most = Self::splat(most);
        let smaller = each!(_mm256_min_epu8, self, most);
        each!(_mm256_cmpeq_epi8, self, smaller)
    }

    #[inline(always)]
    fn mask(self) -> u64 {
        // SAFETY: see `Halves`.
        let (low, high) = unsafe { (_mm256_movemask_epi8(self.0), _mm256_movemask_epi8(self.1)) };
        u64::from(high.cast_unsigned()) << 32 | u64::from(low.cast_unsigned())
    }
}

impl BitOr for Halves {
    type Output = Self;

    #[inline(always)]
    fn bitor(self, other: Self) -> Self {
        each!(_mm256_or_si256, self, other)
    }
}

impl BitXor for Halves {
    type Output = Self;

    #[inline(always)]
    fn bitxor(self, other: Self) -> Self {
        each!(_mm256_xor_si256, self, other)
    }
}
