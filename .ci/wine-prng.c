/* Rust's standard library imports ProcessPrng from bcryptprimitives.dll, which Wine 8 lacks. Without it, a program
 * exits with 53 before `main`. `.ci/install --windows` builds this file into its Wine prefix. No package needs it. */
#include <windows.h>
#include <bcrypt.h>

__declspec(dllexport) BOOL WINAPI ProcessPrng(PBYTE bytes, SIZE_T count) {
    if (count == 0) {
        return TRUE;
    }
    if (count > MAXDWORD) {
        return FALSE;
    }
    return BCryptGenRandom(NULL, bytes, (ULONG)count, BCRYPT_USE_SYSTEM_PREFERRED_RNG) == 0;
}
