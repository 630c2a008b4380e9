/* strtod, printf and casts obey the thread's rounding mode, which a library may change. 0 means "to the nearest". */

#if !defined(_WIN32) && defined(__SSE__)

/* fesetround would need -lm. The x87 and SSE each have a mode, in different bits. */
#define ZHITM_X87_MODE_ 0x0c00U
#define ZHITM_SSE_MODE_ 0x6000U

/** Sets the mode, and returns the earlier one. */
static inline unsigned zhitm_swap_rounding_(unsigned mode) {
    uint16_t x87 = 0;
    uint32_t sse = 0;
    __asm__ volatile("fnstcw %0; stmxcsr %1" : "=m"(x87), "=m"(sse));
    unsigned earlier = (x87 & ZHITM_X87_MODE_) | (sse & ZHITM_SSE_MODE_);
    if (earlier != mode) {
        x87 = (uint16_t)((x87 & ~ZHITM_X87_MODE_) | (mode & ZHITM_X87_MODE_));
        sse = (sse & ~ZHITM_SSE_MODE_) | (mode & ZHITM_SSE_MODE_);
        __asm__ volatile("fldcw %0; ldmxcsr %1" : : "m"(x87), "m"(sse) : "memory");
    }
    return earlier;
}

#else

#ifdef _WIN32
#include <fenv.h>
#define ZHITM_GET_ROUNDING_() fegetround()
#define ZHITM_SET_ROUNDING_(mode) fesetround(mode)
#else
/* Weak references need no -lm. A library that sets the mode has loaded these functions. */
static int zhitm_fegetround_(void) __attribute__((weakref("fegetround")));
static int zhitm_fesetround_(int mode) __attribute__((weakref("fesetround")));
#define ZHITM_GET_ROUNDING_() (zhitm_fegetround_ && zhitm_fesetround_ ? zhitm_fegetround_() : 0)
#define ZHITM_SET_ROUNDING_(mode) zhitm_fesetround_(mode)
#endif

static inline unsigned zhitm_swap_rounding_(unsigned mode) {
    unsigned earlier = (unsigned)ZHITM_GET_ROUNDING_();
    if (earlier != mode) {
        ZHITM_SET_ROUNDING_((int)mode);
    }
    return earlier;
}

#endif
