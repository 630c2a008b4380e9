/* Attributes that compilers spell differently. On Windows, the headers need no extension of GCC. */

#ifdef __GNUC__
#define ZHIT_ATTRIBUTE_(attribute) __attribute__((attribute))
#define ZHIT_NORETURN_ __attribute__((noreturn))
#define ZHIT_READ_FLAG_(at) __atomic_load_n(at, __ATOMIC_SEQ_CST)
#define ZHIT_INCREMENT_(at) __atomic_add_fetch(at, 1, __ATOMIC_RELAXED)
#else
#define ZHIT_ATTRIBUTE_(attribute)
#define ZHIT_NORETURN_ __declspec(noreturn)
#define ZHIT_READ_FLAG_(at) InterlockedCompareExchange((long *)(at), 0, 0)
#define ZHIT_INCREMENT_(at) ((uint64_t)InterlockedIncrement64((LONG64 *)(at)))
#endif

#if defined(_MSC_VER) && !defined(_SSIZE_T_DEFINED) && !defined(ssize_t)
#define _SSIZE_T_DEFINED
typedef intptr_t ssize_t;
#endif
