/* GCC reports coverage by a call in each block, which libFuzzer refuses. This counts the calls by their addresses,
   in a section that libFuzzer reads. */
#include <stdint.h>

enum { COUNTER_BITS = 16 };

__attribute__((section("__libfuzzer_extra_counters"), used, retain, aligned(64)))
static uint8_t counters[1 << COUNTER_BITS];

__attribute__((no_sanitize_coverage, no_sanitize_address, optimize("O2")))
void __wrap___sanitizer_cov_trace_pc(void)
{
    /* Relative, because the program is loaded at a random address. */
    uint64_t place = (uintptr_t)__builtin_return_address(0) - (uintptr_t)counters;
    counters[place * 0x9e3779b97f4a7c15 >> (64 - COUNTER_BITS)]++;
}
