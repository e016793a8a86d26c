//! Links AddressSanitizer, and the counters for C code.

fn main() {
    println!("cargo:rerun-if-changed=src/counters.c");
    // It must be the first shared library, so that it replaces `malloc`.
    println!("cargo:rustc-link-lib=asan");
    println!("cargo:rustc-link-arg=-Wl,--wrap=__sanitizer_cov_trace_pc");
    for object in cc::Build::new().file("src/counters.c").compile_intermediates() {
        println!("cargo:rustc-link-arg={}", object.display());
    }
}
