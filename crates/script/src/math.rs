//! Functions of `Math` that QuickJS would take from the C library.
//!
//! A program needs the version of each function that its build machine has. Glibc has replaced
//! `hypot` in 2.35, and `sinh` and `cosh` in 2.44, so these functions alone would keep a build from
//! starting on workers with an older system.

#![expect(unsafe_code, reason = "QuickJS calls these functions by name")]

// SAFETY: no other library defines symbols with the prefix `hyperscale_`.
#[unsafe(no_mangle)]
extern "C" fn hyperscale_hypot(x: f64, y: f64) -> f64 {
    libm::hypot(x, y)
}

// SAFETY: as above.
#[unsafe(no_mangle)]
extern "C" fn hyperscale_sinh(x: f64) -> f64 {
    libm::sinh(x)
}

// SAFETY: as above.
#[unsafe(no_mangle)]
extern "C" fn hyperscale_cosh(x: f64) -> f64 {
    libm::cosh(x)
}
