/* In zhit's repository, edit libraries/c/source/methods/. libraries/join writes zhit_methods.h from it. */

/*
 * zhit_methods.h: a server of zhit with named methods, in C99 or C++. Copy this file and zhit.h into your program.
 * On Linux, compile with -pthread. On Windows, link with -lws2_32.
 *
 *     static void add(zhit_call *c) { zhit_return_double(c, zhit_double(c, 0) + zhit_double(c, 1)); }
 *
 *     static const zhit_method methods[] = {{"add(double a, double b)", add}, {0}};
 *
 *     int main(void) {
 *         zhit_methods server = {.size = sizeof server, .methods = methods};
 *         return zhit_serve_methods(&server, NULL);
 *     }
 *
 * Start it with `zhit serve --listen page.sock -- ./server`. Pages call it in the format of docs/calls.md.
 */
#ifndef ZHIT_METHODS_H
#define ZHIT_METHODS_H

#include "zhit.h"

#include <limits.h>
#include <stdarg.h>

#if defined(__cplusplus) && defined(__cpp_exceptions)
#define ZHITM_CATCHES_
#include <exception>
#endif

/* ======== limits.h ======== */

/** The most bytes of all buffers of a request or reply. Streams and pieces do not count. You may define less. */
#ifndef ZHIT_MESSAGE_MAX
#define ZHIT_MESSAGE_MAX ((size_t)2 << 30)
#endif

/** The most bytes of the JSON of a request or reply. You may define less, but at least 65,536. */
#ifndef ZHIT_LINE_MAX
#define ZHIT_LINE_MAX ((size_t)64 << 20)
#endif

#define ZHIT_BUFFERS_MAX 1000000 /* of a request or reply */
#define ZHIT_DEPTH_MAX 310       /* levels of brackets in a request */
#define ZHIT_NUMBER_MAX 1100     /* characters of a number. That is enough for the exact value of each double */
#define ZHIT_NAME_MAX 63         /* bytes of the name of a method, parameter, type or error */
#define ZHIT_PARAMETERS_MAX 32   /* of a method */
#define ZHIT_HANDLES_MAX 10000   /* that a page holds at a time */
#define ZHIT_OBJECTS_MAX 100000  /* of a page, including the parents that only their children keep alive */
#define ZHIT_ERROR_MAX 4000      /* bytes of the message of an error. A longer one is cut */

/* ======== interface.h ======== */

#ifdef __MINGW_PRINTF_FORMAT
#define ZHITM_PRINTF_(text, first) __attribute__((format(__MINGW_PRINTF_FORMAT, text, first)))
#else
#define ZHITM_PRINTF_(text, first) __attribute__((format(printf, text, first)))
#endif

/** One call of a method. It is valid until the method returns, and only on its thread. */
typedef struct zhit_call zhit_call;

/** A row of a table of methods. The last row is {0}. */
typedef struct zhit_method {
    /**
     * Such as "create(text name)", or "Problem.load(int rows[n], double values[n])" for a method of a handle.
     *
     * The types are int, int64, double, bool, text, bytes, stream, and the names in your table of types. The first
     * three can be arrays: `a[]` has any length, and `a[3]` has three items. All arrays with `[n]` are equally long; if
     * `n` is also a parameter, that is their length. A method has at most one stream.
     *
     * The method runs only if all arguments fit. Pages may pass them by their names.
     */
    const char *signature;
    void (*run)(zhit_call *call);
} zhit_method;

/** A row of the table of types, for objects that stay in the server. The last row is {0}. */
typedef struct zhit_type {
    const char *name;
    /** Frees an object, on the thread of its page. It must not throw. NULL if the page does not own such objects. */
    void (*destroy)(void *object);
} zhit_type;

/**
 * Your server. Only `methods` is required. zhit_server in zhit.h describes the fields that have no comment here.
 * In C++, only methods and `around` may throw.
 */
typedef struct zhit_methods {
    /** Always sizeof(zhit_methods), because later versions add fields at the end. */
    size_t size;
    const zhit_method *methods;
    const zhit_type *types;
    /**
     * The methods that answer broadcasts. They have no handles, and their zhit_state is `context`.
     * They run at the same time as other calls, so lock the data that both use.
     */
    const zhit_method *broadcasts;
    /**
     * Runs instead of each of `methods`, and must call zhit_run. Here you can lock, call setjmp, or catch your
     * library's exceptions. If the method does not return, call zhit_raise; otherwise the page gets the error Aborted.
     */
    void (*around)(zhit_call *call);
    void *context;
    /** At the start of a page: creates and returns its zhit_state. */
    void *(*open)(void *context);
    /** At the end of a page, after its objects have been destroyed: frees the state. */
    void (*close)(void *state);
    int (*setup)(void *context, void **thread_context);
    void (*teardown)(void *thread_context);
    int exit_after_lost_ms;
} zhit_methods;

/** Like zhit_serve. If a table is invalid, it prints the reason and returns 1. */
static inline int zhit_serve_methods(const zhit_methods *server, const char *address);

/*
 * Arguments. `index` counts the parameters of the signature, from 0. If the signature has another type there, the
 * process aborts with a message. Text, bytes and arrays are never NULL, and are valid until the method returns. You may
 * change bytes and arrays.
 */

static inline int zhit_int(zhit_call *call, int index);
static inline int64_t zhit_int64(zhit_call *call, int index);
static inline double zhit_double(zhit_call *call, int index);
static inline int zhit_bool(zhit_call *call, int index);

/** Valid UTF-8. Its only 0 byte is at its end. */
static inline const char *zhit_text(zhit_call *call, int index);

static inline void *zhit_bytes(zhit_call *call, int index);
static inline int *zhit_ints(zhit_call *call, int index);
static inline int64_t *zhit_int64s(zhit_call *call, int index);
static inline double *zhit_doubles(zhit_call *call, int index);

/** The number of items of an array, or the number of bytes of text or bytes. */
static inline size_t zhit_length(zhit_call *call, int index);

/** The object of an argument that is a handle. */
static inline void *zhit_handle(zhit_call *call, int index);

/** The object of a method such as "Problem.solve()". */
static inline void *zhit_self(zhit_call *call);

/*
 * Results. Each of these functions copies one result, and the method goes on. Without a result, the page gets null.
 * Several results make a list.
 */

static inline void zhit_return_null(zhit_call *call);
static inline void zhit_return_int(zhit_call *call, int value);
static inline void zhit_return_int64(zhit_call *call, int64_t value);
static inline void zhit_return_double(zhit_call *call, double value);
static inline void zhit_return_bool(zhit_call *call, int value);

/** NULL becomes null, and each byte that is invalid in UTF-8 becomes U+FFFD. */
static inline void zhit_return_text(zhit_call *call, const char *text);

static inline void zhit_return_bytes(zhit_call *call, const void *bytes, size_t length);
static inline void zhit_return_ints(zhit_call *call, const int *items, size_t count);
static inline void zhit_return_int64s(zhit_call *call, const int64_t *items, size_t count);
static inline void zhit_return_doubles(zhit_call *call, const double *items, size_t count);

/**
 * Returns a handle for an object of one of your types. NULL becomes null.
 *
 * The object is destroyed when the page has released all its handles, or ends. So you may return it several times to
 * one page. If several pages share it, give its type no `destroy`.
 * A new object may point into zhit_self and the handles among the arguments: these parents live as long as it does.
 */
static inline void zhit_return_handle(zhit_call *call, const char *type, void *object);

/** The same for an object that needs no parents, such as a resized copy of an image. */
static inline void zhit_return_independent(zhit_call *call, const char *type, void *object);

/** The method has freed this object, or the library owns it now. Its handles become invalid, and `destroy` never runs.
 */
static inline void zhit_forget(zhit_call *call, const char *type, void *object);

/** Makes the results a list, even if there is only one, or none. */
static inline void zhit_return_list(zhit_call *call);

/**
 * Fails the call with an error, such as zhit_raise(call, "NotFound", "no row %d", row). The method goes on, and the
 * first error counts. The page gets no result, and the new objects of zhit_return_handle are destroyed after the
 * method.
 *
 * An exception of C++ that leaves the method becomes the error CppException, with the text of what().
 */
ZHITM_PRINTF_(3, 4) static inline void zhit_raise(zhit_call *call, const char *name, const char *format, ...);

/* Large objects. */

/**
 * Reads up to `size` bytes of the argument `stream`, and returns their number. `size` must not be 0.
 * Returns 0 only if the whole stream has arrived. Returns -1 from then on if it is cut: the call has failed, so undo
 * its work and return.
 */
__attribute__((warn_unused_result)) static inline ssize_t zhit_receive(zhit_call *call, void *bytes, size_t size);

/**
 * Sends a piece to the page, before the results. Returns -1 if the call has failed or the page no longer waits,
 * otherwise 0.
 *
 * Up to 100 pieces in 100 ms leave at once. Further small ones wait for later pieces, for zhit_progress, or for the
 * end. If the page does not take pieces, it gets all of them as one last result. Send an empty piece if that result
 * must always exist.
 */
static inline int zhit_send(zhit_call *call, const void *bytes, size_t length);

/* The surroundings of a call. */

/** Returns zeroed memory that is freed after the call, also after a longjmp. NULL means that the call has failed. */
static inline void *zhit_alloc(zhit_call *call, size_t size);

/** The result of `open`. Without `open`, it is the context. */
static inline void *zhit_state(zhit_call *call);

/**
 * The Hit, for zhit_progress, zhit_cancelled, zhit_label, zhit_retire and zhit_broadcast. Do not read from it or write
 * to it.
 */
static inline zhit_hit *zhit_hit_of(zhit_call *call);

/** In `around`: runs the method. It may leave with longjmp or an exception. */
static inline void zhit_run(zhit_call *call);

/** Makes all handles of this page invalid, and destroys nothing. Call it if your library has freed their objects. */
static inline void zhit_forget_handles(zhit_call *call);

/* The implementation follows. Do not use names that end in an underscore, or the fields of a zhit_call. */

/* ======== memory.h ======== */

/* Memory for one call. After the first calls of a page, a small call needs no malloc. */

#define ZHITM_ALIGNMENT_ 16 /* enough for all numbers */
#define ZHITM_BLOCK_ 16384  /* small allocations share a block of this size */
#define ZHITM_KEPT_ 65536   /* a larger buffer is freed after its call */
#ifndef ZHITM_SMALL_        /* the fuzzer defines 0, so that its sanitizer sees each allocation */
#define ZHITM_SMALL_ 4096
#endif

typedef union zhitm_block_ {
    union zhitm_block_ *next;
    char padding[ZHITM_ALIGNMENT_];
} zhitm_block_;

/** Allocations that are freed together. */
typedef struct zhitm_arena_ {
    zhitm_block_ *blocks;
    zhitm_block_ *kept; /* the first shared block, which zhitm_clear_arena_ keeps */
    char *unused;       /* the rest of the newest shared block */
    size_t left;
} zhitm_arena_;

static inline void *zhitm_add_block_(zhitm_arena_ *arena, size_t size) {
    zhitm_block_ *block = size < PTRDIFF_MAX - sizeof *block ? (zhitm_block_ *)malloc(sizeof *block + size) : NULL;
    if (!block) {
        return NULL;
    }
    block->next = arena->blocks;
    arena->blocks = block;
    return block + 1;
}

/** Returns NULL only without memory, not for the size 0. */
static inline void *zhitm_allocate_(zhitm_arena_ *arena, size_t size) {
    if (size >= ZHITM_SMALL_) {
        return zhitm_add_block_(arena, size);
    }
    size = (size / ZHITM_ALIGNMENT_ + 1) * ZHITM_ALIGNMENT_;
    if (!arena->unused || size > arena->left) {
        if (!(arena->unused = (char *)zhitm_add_block_(arena, ZHITM_BLOCK_))) {
            return NULL;
        }
        arena->left = ZHITM_BLOCK_;
        arena->kept = arena->kept ? arena->kept : arena->blocks;
    }
    arena->unused += size;
    arena->left -= size;
    return arena->unused - size;
}

static inline void zhitm_clear_arena_(zhitm_arena_ *arena) {
    for (zhitm_block_ *block = arena->blocks, *next; block; block = next) {
        next = block->next;
        if (block != arena->kept) {
            free(block);
        }
    }
    arena->blocks = arena->kept;
    arena->unused = NULL;
    if (arena->kept) {
        arena->kept->next = NULL;
        arena->unused = (char *)(arena->kept + 1);
        arena->left = ZHITM_BLOCK_;
    }
}

static inline void zhitm_free_arena_(zhitm_arena_ *arena) {
    arena->kept = NULL;
    zhitm_clear_arena_(arena);
}

typedef enum zhitm_room_ {
    ZHITM_HAS_ROOM_,
    ZHITM_TOO_LONG_,
    ZHITM_NO_MEMORY_
} zhitm_room_;

/** Bytes that grow up to `most`. After a failure it takes no more, so one check of `room` at the end is enough. */
typedef struct zhitm_buffer_ {
    char *bytes;
    size_t length;
    size_t size;
    size_t most;
    zhitm_room_ room;
} zhitm_buffer_;

/** Makes room for `count` further bytes, or returns 0. */
static inline int zhitm_grow_(zhitm_buffer_ *buffer, size_t count) {
    if (buffer->room == ZHITM_HAS_ROOM_ && count > buffer->most - buffer->length) {
        buffer->room = ZHITM_TOO_LONG_;
    }
    if (buffer->room == ZHITM_HAS_ROOM_ && !zhit_reserve_(&buffer->bytes, &buffer->size, buffer->length + count)) {
        buffer->room = ZHITM_NO_MEMORY_;
    }
    return buffer->room == ZHITM_HAS_ROOM_;
}

static inline void zhitm_add_(zhitm_buffer_ *buffer, const void *bytes, size_t length) {
    if (length > 0 && zhitm_grow_(buffer, length)) {
        memcpy(buffer->bytes + buffer->length, bytes, length);
        buffer->length += length;
    }
}

static inline void zhitm_add_plain_(zhitm_buffer_ *buffer, const char *text) {
    zhitm_add_(buffer, text, strlen(text));
}

static inline void zhitm_clear_buffer_(zhitm_buffer_ *buffer) {
    if (buffer->size > ZHITM_KEPT_) {
        free(buffer->bytes);
        buffer->bytes = NULL;
        buffer->size = 0;
    }
    buffer->length = 0;
    buffer->room = ZHITM_HAS_ROOM_;
}

/* ======== utf8.h ======== */

/* Checks and writes UTF-8. */

/** Returns the length of the character at `text`, or 0 if it is invalid or a 0 byte. It never reads beyond a 0 byte. */
static inline size_t zhitm_character_length_(const char *text) {
    static const uint32_t smallest[] = {0, 0, 0x80, 0x800, 0x10000};
    uint32_t code = (unsigned char)text[0];
    if (code < 0xc0 || code > 0xf4) {
        return code > 0 && code < 0x80;
    }
    size_t length = code < 0xe0 ? 2 : code < 0xf0 ? 3 : 4;
    code &= 0x7fU >> length;
    for (size_t i = 1; i < length; i++) {
        if ((text[i] & 0xc0) != 0x80) {
            return 0;
        }
        code = code << 6 | ((unsigned char)text[i] & 0x3fU);
    }
    int is_surrogate = code >= 0xd800 && code <= 0xdfff;
    return code < smallest[length] || code > 0x10ffff || is_surrogate ? 0 : length;
}

/** Returns the number of bytes before the first invalid character or 0 byte. */
static inline size_t zhitm_valid_length_(const char *text) {
    size_t length = 0;
    for (size_t step; (step = zhitm_character_length_(text + length)) > 0;) {
        length += step;
    }
    return length;
}

/** Writes one to four bytes, and returns their number. */
static inline size_t zhitm_put_character_(char *to, uint32_t code) {
    static const uint32_t first_bits[] = {0, 0, 0xc0, 0xe0, 0xf0};
    size_t length = code < 0x80 ? 1 : code < 0x800 ? 2 : code < 0x10000 ? 3 : 4;
    for (size_t i = length - 1; i > 0; i--) {
        to[i] = (char)(0x80 | (code & 0x3f));
        code >>= 6;
    }
    to[0] = (char)(first_bits[length] | code);
    return length;
}

/* ======== json_reader.h ======== */

/*
 * Reads JSON in place. A value is a pointer to its first byte, in a line that ends with a 0 byte.
 * The functions zhitm_skip_* check the syntax, and return the end of their part, or NULL. All others need a checked
 * line.
 */

typedef char zhitm_name_[ZHIT_NAME_MAX + 1];

static inline int zhitm_is_digit_(char c) {
    return c >= '0' && c <= '9';
}

/** Returns the value of a hexadecimal digit, or -1. */
static inline int zhitm_hex_digit_(char c) {
    if (zhitm_is_digit_(c)) {
        return c - '0';
    }
    int lower = c | 0x20;
    return lower >= 'a' && lower <= 'f' ? lower - 'a' + 10 : -1;
}

static inline const char *zhitm_skip_spaces_(const char *at) {
    while (*at == ' ' || *at == '\t' || *at == '\r') {
        at++;
    }
    return at;
}

static inline const char *zhitm_skip_digits_(const char *at) {
    const char *start = at;
    while (zhitm_is_digit_(*at)) {
        at++;
    }
    return at > start ? at : NULL;
}

static inline const char *zhitm_skip_number_(const char *at) {
    at += *at == '-';
    at = *at == '0' ? at + 1 : zhitm_skip_digits_(at);
    if (at && *at == '.') {
        at = zhitm_skip_digits_(at + 1);
    }
    if (at && (*at == 'e' || *at == 'E')) {
        at = zhitm_skip_digits_(at + 1 + (at[1] == '+' || at[1] == '-'));
    }
    return at;
}

/** Reads the escape at a backslash into `code`. */
static inline const char *zhitm_skip_escape_(const char *at, uint32_t *code) {
    static const char letters[] = "\"\\/bfnrt";
    static const char meanings[] = "\"\\/\b\f\n\r\t";
    *code = 0;
    if (at[1] != 'u') {
        const char *letter = at[1] ? strchr(letters, at[1]) : NULL;
        *code = letter ? (unsigned char)meanings[letter - letters] : 0U;
        return letter ? at + 2 : NULL;
    }
    for (int i = 2; i < 6; i++) {
        int digit = zhitm_hex_digit_(at[i]);
        if (digit < 0) {
            return NULL;
        }
        *code = *code << 4 | (uint32_t)digit;
    }
    return at + 6;
}

static inline const char *zhitm_skip_string_(const char *at) {
    uint32_t code;
    if (*at++ != '"') {
        return NULL;
    }
    while (at && *at != '"') {
        if ((unsigned char)*at < ' ') {
            return NULL;
        }
        at = *at == '\\' ? zhitm_skip_escape_(at, &code) : at + 1;
    }
    return at ? at + 1 : NULL;
}

static inline const char *zhitm_skip_word_(const char *at, const char *word) {
    size_t length = strlen(word);
    return strncmp(at, word, length) == 0 ? at + length : NULL;
}

/** Skips a key, its colon, and the spaces around that. */
static inline const char *zhitm_skip_key_(const char *at) {
    at = zhitm_skip_string_(at);
    at = at ? zhitm_skip_spaces_(at) : NULL;
    return at && *at == ':' ? zhitm_skip_spaces_(at + 1) : NULL;
}

static inline const char *zhitm_skip_value_(const char *at, int levels);

/** Skips an array or an object, which ends with `closer`. */
static inline const char *zhitm_skip_items_(const char *at, char closer, int levels) {
    if (levels == 0) {
        return NULL;
    }
    at = zhitm_skip_spaces_(at + 1);
    if (*at == closer) {
        return at + 1;
    }
    for (;;) {
        at = closer == '}' ? zhitm_skip_key_(at) : at;
        at = at ? zhitm_skip_value_(at, levels - 1) : NULL;
        if (!at) {
            return NULL;
        }
        at = zhitm_skip_spaces_(at);
        if (*at != ',') {
            return *at == closer ? at + 1 : NULL;
        }
        at = zhitm_skip_spaces_(at + 1);
    }
}

/** The value may have so many `levels` of brackets. */
static inline const char *zhitm_skip_value_(const char *at, int levels) {
    switch (*at) {
    case '"':
        return zhitm_skip_string_(at);
    case '[':
        return zhitm_skip_items_(at, ']', levels);
    case '{':
        return zhitm_skip_items_(at, '}', levels);
    case 't':
        return zhitm_skip_word_(at, "true");
    case 'f':
        return zhitm_skip_word_(at, "false");
    case 'n':
        return zhitm_skip_word_(at, "null");
    default:
        return zhitm_skip_number_(at);
    }
}

/** Returns the first item of an array or the first key of an object. NULL if it is empty, or if `json` is NULL. */
static inline const char *zhitm_first_(const char *json) {
    const char *at = json ? zhitm_skip_spaces_(json + 1) : NULL;
    return at && *at != ']' && *at != '}' ? at : NULL;
}

/** Returns the next item, or NULL. In an object, keys and values alternate. */
static inline const char *zhitm_next_(const char *item) {
    const char *at = item ? zhitm_skip_value_(item, ZHIT_DEPTH_MAX) : NULL;
    at = at ? zhitm_skip_spaces_(at) : NULL;
    return at && (*at == ',' || *at == ':') ? zhitm_skip_spaces_(at + 1) : NULL;
}

/** Whether the value exists, and begins with this byte. */
static inline int zhitm_begins_(const char *json, char first) {
    return json && *json == first;
}

static inline size_t zhitm_count_items_(const char *array) {
    size_t count = 0;
    for (const char *item = zhitm_first_(array); item; item = zhitm_next_(item)) {
        count++;
    }
    return count;
}

/** Like zhitm_skip_escape_, but reads a pair of surrogates as one character. */
static inline const char *zhitm_read_escape_(const char *at, uint32_t *code) {
    uint32_t low = 0;
    at = zhitm_skip_escape_(at, code);
    const char *end = *code >> 10 == 0xd800 >> 10 && zhitm_begins_(at, '\\') ? zhitm_skip_escape_(at, &low) : NULL;
    if (low >> 10 != 0xdc00 >> 10) {
        return at;
    }
    *code = 0x10000 + ((*code & 0x3ff) << 10 | (low & 0x3ff));
    return end;
}

/** Decodes a string, and adds a 0 byte. Returns its length, or `size` if it does not fit. */
static inline size_t zhitm_decode_string_(const char *json, char *to, size_t size) {
    size_t length = 0;
    for (const char *at = json + 1; at && *at != '"';) {
        char bytes[4] = {*at};
        size_t count = 1;
        if (*at == '\\') {
            uint32_t code;
            at = zhitm_read_escape_(at, &code);
            count = zhitm_put_character_(bytes, code);
        } else {
            at++;
        }
        if (count >= size - length) {
            return size;
        }
        for (size_t i = 0; i < count; i++) {
            to[length++] = bytes[i];
        }
    }
    to[length] = 0;
    return length;
}

/** Decodes a short string. If the value is something else or has a 0 byte, the name is "?", which matches nothing. */
static inline void zhitm_read_name_(const char *json, zhitm_name_ name) {
    size_t length = zhitm_begins_(json, '"') ? zhitm_decode_string_(json, name, sizeof(zhitm_name_)) : SIZE_MAX;
    if (length > ZHIT_NAME_MAX || strlen(name) != length) {
        memcpy(name, "?", 2);
    }
}

/** Sets `values[i]` to the value of the key `keys[i]` of an object. It is NULL if the value is missing or null. */
static inline void zhitm_find_members_(const char *object, const char *const *keys, const char **values, size_t count) {
    for (size_t i = 0; i < count; i++) {
        values[i] = NULL;
    }
    for (const char *key = zhitm_first_(object), *value; (value = zhitm_next_(key)); key = zhitm_next_(value)) {
        zhitm_name_ name;
        zhitm_read_name_(key, name);
        for (size_t i = 0; i < count; i++) {
            if (name[0] == keys[i][0] && strcmp(name, keys[i]) == 0) {
                values[i] = *value == 'n' ? NULL : value;
            }
        }
    }
}

/* ======== json_writer.h ======== */

/* Writes JSON, whatever the locale is. */

#define ZHITM_EXACT_MAX_ (((int64_t)1 << 53) - 1) /* beyond this, an integer needs a marker */
#define ZHITM_INFINITY_ ((uint64_t)0x7ff << 52)   /* the bits of doubles. They also work with -ffast-math */
#define ZHITM_NAN_ ((uint64_t)0xfff << 51)
#define ZHITM_SIGN_ ((uint64_t)1 << 63)

static inline uint64_t zhitm_bits_of_(double value) {
    uint64_t bits;
    memcpy(&bits, &value, sizeof bits);
    return bits;
}

static inline void zhitm_add_digits_(zhitm_buffer_ *buffer, uint64_t number, unsigned base) {
    char digits[20];
    size_t start = sizeof digits;
    do {
        digits[--start] = "0123456789abcdef"[number % base];
        number /= base;
    } while (number > 0);
    zhitm_add_(buffer, digits + start, sizeof digits - start);
}

static inline void zhitm_add_integer_(zhitm_buffer_ *buffer, int64_t value) {
    uint64_t magnitude = value < 0 ? 0 - (uint64_t)value : (uint64_t)value;
    int is_exact = magnitude <= ZHITM_EXACT_MAX_;
    zhitm_add_plain_(buffer, is_exact ? "" : "{\"$\":\"int\",\"v\":\"");
    zhitm_add_plain_(buffer, value < 0 ? "-" : "");
    zhitm_add_digits_(buffer, magnitude, is_exact ? 10 : 16);
    zhitm_add_plain_(buffer, is_exact ? "" : "\"}");
}

static inline void zhitm_add_finite_(zhitm_buffer_ *buffer, double value) {
    char text[48];
    snprintf(text, sizeof text, "%.17g", value);
    size_t whole = strspn(text, "-0123456789");
    const char *rest = text + whole;
    zhitm_add_(buffer, text, whole);
    if (*rest != 'e') { /* the locale's separator may have several bytes */
        zhitm_add_plain_(buffer, *rest ? "." : ".0");
        rest += strcspn(rest, "0123456789");
    }
    zhitm_add_plain_(buffer, rest);
}

static inline void zhitm_add_double_(zhitm_buffer_ *buffer, double value) {
    uint64_t bits = zhitm_bits_of_(value);
    uint64_t magnitude = bits & ~ZHITM_SIGN_;
    if (magnitude < ZHITM_INFINITY_) {
        zhitm_add_finite_(buffer, value);
        return;
    }
    const char *infinity = bits & ZHITM_SIGN_ ? "-inf" : "inf";
    zhitm_add_plain_(buffer, "{\"$\":\"float\",\"v\":\"");
    zhitm_add_plain_(buffer, magnitude == ZHITM_INFINITY_ ? infinity : "nan");
    zhitm_add_plain_(buffer, "\"}");
}

/** Returns the number of bytes at the start of a text that need no escape. */
static inline size_t zhitm_plain_length_(const char *text) {
    const char *at = text;
    for (size_t step = 1; step > 0 && (unsigned char)*at >= ' ' && *at != '"' && *at != '\\'; at += step) {
        step = zhitm_character_length_(at);
    }
    return (size_t)(at - text);
}

static inline void zhitm_add_escape_(zhitm_buffer_ *buffer, unsigned char byte) {
    if (byte >= 0x80) {
        zhitm_add_plain_(buffer, "\\ufffd");
    } else if (byte >= ' ' || byte == '\n') {
        zhitm_add_plain_(buffer, "\\");
        zhitm_add_(buffer, byte == '\n' ? (const void *)"n" : &byte, 1);
    } else {
        zhitm_add_plain_(buffer, byte < 16 ? "\\u000" : "\\u00");
        zhitm_add_digits_(buffer, byte, 16);
    }
}

/** Adds a string that consists of a `prefix`, which needs no escapes, and any text. */
static inline void zhitm_add_string_(zhitm_buffer_ *buffer, const char *prefix, const char *text) {
    zhitm_add_plain_(buffer, "\"");
    zhitm_add_plain_(buffer, prefix);
    while (*text && buffer->room == ZHITM_HAS_ROOM_) {
        size_t length = zhitm_plain_length_(text);
        zhitm_add_(buffer, text, length);
        text += length;
        if (*text) {
            zhitm_add_escape_(buffer, (unsigned char)*text++);
        }
    }
    zhitm_add_plain_(buffer, "\"");
}

/* ======== numbers.h ======== */

/* Reads numbers from JSON, from markers and from the buffers of arrays, whatever the locale is. */

#define ZHITM_EXPONENT_MAX_ 100000 /* a larger exponent has the same effect */

typedef enum zhitm_number_kind_ {
    ZHITM_NO_NUMBER_,
    ZHITM_TRUTH_,       /* in `integer` */
    ZHITM_INTEGER_,     /* in `integer` and `real` */
    ZHITM_BIG_INTEGER_, /* beyond int64; in `real` */
    ZHITM_REAL_,        /* in `real` */
    ZHITM_OVERFLOW_     /* beyond double, or beyond ZHIT_NUMBER_MAX */
} zhitm_number_kind_;

typedef struct zhitm_number_ {
    zhitm_number_kind_ kind;
    int64_t integer;
    double real;
} zhitm_number_;

static inline zhitm_number_ zhitm_new_number_(zhitm_number_kind_ kind, int64_t integer, double real) {
    zhitm_number_ number = {kind, integer, real};
    return number;
}

static inline zhitm_number_ zhitm_real_of_bits_(uint64_t bits) {
    double real;
    memcpy(&real, &bits, sizeof real);
    return zhitm_new_number_(ZHITM_REAL_, 0, real);
}

static inline zhitm_number_ zhitm_signed_(int is_negative, uint64_t magnitude) {
    double real = is_negative ? -(double)magnitude : (double)magnitude;
    if (magnitude > (uint64_t)INT64_MAX + (is_negative ? 1 : 0)) {
        return zhitm_new_number_(ZHITM_BIG_INTEGER_, 0, real);
    }
    int64_t integer = is_negative && magnitude > 0 ? -(int64_t)(magnitude - 1) - 1 : (int64_t)magnitude;
    return zhitm_new_number_(ZHITM_INTEGER_, integer, real);
}

/** Reads digits, and returns their end. Returns NULL if they exceed 64 bits. */
static inline const char *zhitm_read_digits_(const char *at, int base, uint64_t *number) {
    *number = 0;
    for (int digit; (digit = zhitm_hex_digit_(*at)) >= 0 && digit < base; at++) {
        if (__builtin_mul_overflow(*number, (uint64_t)base, number) ||
            __builtin_add_overflow(*number, (uint64_t)digit, number)) {
            return NULL;
        }
    }
    return at;
}

static inline int zhitm_begins_fraction_(char c) {
    return c == '.' || c == 'e' || c == 'E';
}

/** Reads a size, an index or the number of a handle. Returns 0 if the value is something else. */
static inline int zhitm_read_natural_(const char *json, uint64_t *number) {
    *number = 0;
    const char *end = json && zhitm_is_digit_(*json) ? zhitm_read_digits_(json, 10, number) : NULL;
    return end && !zhitm_begins_fraction_(*end);
}

/** `text` must have no decimal separator, because strtod expects that of the locale. */
static inline zhitm_number_ zhitm_round_(zhitm_number_kind_ kind, const char *text) {
    double real = strtod(text, NULL);
    int is_finite = (zhitm_bits_of_(real) & ~ZHITM_SIGN_) < ZHITM_INFINITY_;
    return zhitm_new_number_(is_finite ? kind : ZHITM_OVERFLOW_, 0, real);
}

/** Reads what follows the `e` of a number. */
static inline long zhitm_read_exponent_(const char *at) {
    uint64_t magnitude;
    int is_negative = *at == '-';
    if (!zhitm_read_digits_(at + !zhitm_is_digit_(*at), 10, &magnitude) || magnitude > ZHITM_EXPONENT_MAX_) {
        magnitude = ZHITM_EXPONENT_MAX_;
    }
    return is_negative ? -(long)magnitude : (long)magnitude;
}

/** Reads any number of JSON as a double. It passes 1.5 to strtod as 15e-1. */
static inline zhitm_number_ zhitm_read_decimal_(const char *at) {
    char text[ZHIT_NUMBER_MAX + 16];
    size_t length = 0;
    long exponent = 0;
    int has_point = 0;
    for (; *at == '-' || *at == '.' || zhitm_is_digit_(*at); at++) {
        if (length == ZHIT_NUMBER_MAX) {
            return zhitm_new_number_(ZHITM_OVERFLOW_, 0, 0);
        }
        if (*at == '.') {
            has_point = 1;
        } else {
            text[length++] = *at;
            exponent -= has_point;
        }
    }
    int has_exponent = *at == 'e' || *at == 'E';
    snprintf(text + length, sizeof text - length, "e%ld", exponent + (has_exponent ? zhitm_read_exponent_(at + 1) : 0));
    return zhitm_round_(has_point || has_exponent ? ZHITM_REAL_ : ZHITM_BIG_INTEGER_, text);
}

static inline zhitm_number_ zhitm_read_json_number_(const char *json) {
    uint64_t magnitude;
    int is_negative = *json == '-';
    const char *end = zhitm_read_digits_(json + is_negative, 10, &magnitude);
    return end && !zhitm_begins_fraction_(*end) ? zhitm_signed_(is_negative, magnitude) : zhitm_read_decimal_(json);
}

/** Reads the content of the marker `int`. */
static inline zhitm_number_ zhitm_read_hex_(const char *json) {
    char text[ZHIT_NUMBER_MAX + 1];
    size_t length = zhitm_begins_(json, '"') ? zhitm_decode_string_(json, text, sizeof text) : 0;
    if (length == 0 || length == sizeof text) {
        return zhitm_new_number_(length == 0 ? ZHITM_NO_NUMBER_ : ZHITM_OVERFLOW_, 0, 0);
    }
    int is_negative = text[0] == '-';
    const char *digits = text + is_negative;
    if (!*digits || digits + strspn(digits, "0123456789abcdefABCDEF") != text + length) {
        return zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
    }
    uint64_t magnitude;
    if (zhitm_read_digits_(digits, 16, &magnitude)) {
        return zhitm_signed_(is_negative, magnitude);
    }
    char literal[sizeof text + 8];
    snprintf(literal, sizeof literal, "%s0x%s", is_negative ? "-" : "", digits);
    return zhitm_round_(ZHITM_BIG_INTEGER_, literal);
}

/** Reads the content of the marker `float`. */
static inline zhitm_number_ zhitm_read_nonfinite_(const char *json) {
    zhitm_name_ name;
    zhitm_read_name_(json, name);
    if (strcmp(name, "nan") == 0) {
        return zhitm_real_of_bits_(ZHITM_NAN_);
    }
    if (strcmp(name, "inf") == 0 || strcmp(name, "-inf") == 0) {
        return zhitm_real_of_bits_(ZHITM_INFINITY_ | (name[0] == '-' ? ZHITM_SIGN_ : 0));
    }
    return zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
}

/** The type of the items of an `ndarray`. */
typedef struct zhitm_dtype_ {
    char order; /* '<' or '>' */
    char kind;  /* 'b', 'i', 'u' or 'f' */
    size_t size;
} zhitm_dtype_;

#define ZHITM_OWN_ORDER_ (__BYTE_ORDER__ == __ORDER_BIG_ENDIAN__ ? '>' : '<')

/** Returns 0 for other types than bools, integers, and floats of 32 or 64 bits. */
static inline int zhitm_read_dtype_(const char *json, zhitm_dtype_ *dtype) {
    static const char known[][3] = {"b1", "i1", "i2", "i4", "i8", "u1", "u2", "u4", "u8", "f4", "f8"};
    zhitm_name_ name;
    zhitm_read_name_(json, name);
    int has_order = name[0] == '<' || name[0] == '>' || name[0] == '|';
    for (size_t i = 0; has_order && i < sizeof known / sizeof *known; i++) {
        if (strcmp(name + 1, known[i]) == 0) {
            dtype->order = name[0];
            dtype->kind = known[i][0];
            dtype->size = (size_t)(known[i][1] - '0');
            return name[0] != '|' || dtype->size == 1;
        }
    }
    return 0;
}

static inline zhitm_number_ zhitm_read_item_(const char *item, const zhitm_dtype_ *dtype) {
    uint64_t bits = 0;
    uint64_t ones = 0;
    for (size_t i = 0; i < dtype->size; i++) {
        bits = bits << 8 | (unsigned char)item[dtype->order == '>' ? i : dtype->size - 1 - i];
        ones = ones << 8 | 0xff;
    }
    if (dtype->kind == 'b') {
        return zhitm_new_number_(ZHITM_TRUTH_, bits != 0, 0);
    }
    if (dtype->kind != 'f') {
        int is_negative = dtype->kind == 'i' && bits > ones / 2;
        return zhitm_signed_(is_negative, is_negative ? ones - bits + 1 : bits);
    }
    if (dtype->size == sizeof(double)) {
        return zhitm_real_of_bits_(bits);
    }
    float real;
    uint32_t low_bits = (uint32_t)bits;
    memcpy(&real, &low_bits, sizeof real);
    return zhitm_new_number_(ZHITM_REAL_, 0, (double)real);
}

/* ======== signatures.h ======== */

/* Parses the signature of a method. */

/** The first three can be the items of arrays. */
typedef enum zhitm_kind_ {
    ZHITM_INT_,
    ZHITM_INT64_,
    ZHITM_DOUBLE_,
    ZHITM_BOOL_,
    ZHITM_TEXT_,
    ZHITM_BYTES_,
    ZHITM_STREAM_,
    ZHITM_HANDLE_
} zhitm_kind_;

static inline const char *zhitm_kind_name_(zhitm_kind_ kind) {
    static const char *const names[] = {"int", "int64", "double", "bool", "text", "bytes", "stream", "handle"};
    return names[kind];
}

/** Returns ZHITM_HANDLE_ for all names that are not built in. */
static inline zhitm_kind_ zhitm_kind_of_(const char *name) {
    int kind = ZHITM_INT_;
    while (kind < ZHITM_HANDLE_ && strcmp(name, zhitm_kind_name_((zhitm_kind_)kind)) != 0) {
        kind++;
    }
    return (zhitm_kind_)kind;
}

static inline size_t zhitm_item_size_(zhitm_kind_ kind) {
    return kind == ZHITM_INT_ ? sizeof(int) : sizeof(int64_t);
}

typedef struct zhitm_parameter_ {
    zhitm_name_ name;
    zhitm_kind_ kind;
    const zhit_type *type; /* of a handle */
    int is_array;
    zhitm_name_ length;   /* the word between its brackets */
    int64_t fixed_length; /* or -1 */
    int length_from;      /* the index of the parameter that sets its length, or -1 */
} zhitm_parameter_;

typedef struct zhitm_signature_ {
    const zhit_method *method;
    const zhit_type *owner; /* or NULL */
    zhitm_name_ name;
    zhitm_parameter_ *parameters;
    int count;
    int has_stream;
    int has_handles;
} zhitm_signature_;

static inline const zhit_type *zhitm_find_type_(const zhit_type *types, const char *name) {
    for (; types && types->name; types++) {
        if (strcmp(types->name, name) == 0) {
            return types;
        }
    }
    return NULL;
}

/** Returns the index of a parameter, or -1. */
static inline int zhitm_find_parameter_(const zhitm_signature_ *signature, const char *name) {
    for (int i = 0; i < signature->count; i++) {
        if (strcmp(signature->parameters[i].name, name) == 0) {
            return i;
        }
    }
    return -1;
}

typedef struct zhitm_parser_ {
    const char *text;
    const char *at;
    const zhit_type *types;
} zhitm_parser_;

/** Prints why a row of a table is invalid, and returns 0. */
static inline int zhitm_refuse_row_(const char *row, const char *problem, const char *word) {
    fprintf(stderr, "cannot serve \"%s\": %s%s\n", row, problem, word);
    return 0;
}

static inline int zhitm_expected_(const zhitm_parser_ *parser, const char *what) {
    fprintf(stderr,
            "cannot serve \"%s\": expected %s at column %d; write a signature like \"Type.name(int a, double b[n])\"\n",
            parser->text, what, (int)(parser->at - parser->text) + 1);
    return 0;
}

/** Skips this sign if it comes next, and returns whether it has. */
static inline int zhitm_take_sign_(zhitm_parser_ *parser, char sign) {
    parser->at = zhitm_skip_spaces_(parser->at);
    if (*parser->at != sign) {
        return 0;
    }
    parser->at++;
    return 1;
}

static inline size_t zhitm_word_length_(const char *text) {
    return strspn(text, "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789_");
}

static inline int zhitm_take_word_(zhitm_parser_ *parser, zhitm_name_ word) {
    parser->at = zhitm_skip_spaces_(parser->at);
    size_t length = zhitm_word_length_(parser->at);
    if (length > ZHIT_NAME_MAX) {
        return zhitm_expected_(parser, "a name within ZHIT_NAME_MAX");
    }
    memcpy(word, parser->at, length);
    word[length] = 0;
    parser->at += length;
    return 1;
}

static inline int zhitm_take_name_(zhitm_parser_ *parser, zhitm_name_ name, const char *what) {
    parser->at = zhitm_skip_spaces_(parser->at);
    if (zhitm_word_length_(parser->at) == 0 || zhitm_is_digit_(*parser->at)) {
        return zhitm_expected_(parser, what);
    }
    return zhitm_take_word_(parser, name);
}

/** Parses what follows the opening bracket of an array. */
static inline int zhitm_parse_length_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    if (parameter->kind > ZHITM_DOUBLE_) {
        return zhitm_refuse_row_(parser->text, "only int, int64 and double can be arrays; change ", parameter->name);
    }
    if (!zhitm_take_word_(parser, parameter->length)) {
        return 0;
    }
    if (zhitm_is_digit_(parameter->length[0])) {
        uint64_t length;
        const char *end = zhitm_read_digits_(parameter->length, 10, &length);
        if (!end || *end || length > INT_MAX) {
            return zhitm_refuse_row_(parser->text, "invalid length ", parameter->length);
        }
        parameter->fixed_length = (int64_t)length;
    }
    return zhitm_take_sign_(parser, ']') || zhitm_expected_(parser, "]");
}

static inline int zhitm_parse_parameter_(zhitm_parser_ *parser, zhitm_parameter_ *parameter) {
    zhitm_name_ type;
    memset(parameter, 0, sizeof *parameter);
    parameter->fixed_length = -1;
    parameter->length_from = -1;
    if (!zhitm_take_name_(parser, type, "a type")) {
        return 0;
    }
    parameter->kind = zhitm_kind_of_(type);
    if (parameter->kind == ZHITM_HANDLE_ && !(parameter->type = zhitm_find_type_(parser->types, type))) {
        return zhitm_refuse_row_(
            parser->text, "write int, int64, double, bool, text, bytes, stream or a name in `types` instead of ", type);
    }
    if (!zhitm_take_name_(parser, parameter->name, "the name of a parameter")) {
        return 0;
    }
    parameter->is_array = zhitm_take_sign_(parser, '[');
    return !parameter->is_array || zhitm_parse_length_(parser, parameter);
}

/** Parses what follows the opening parenthesis. */
static inline int zhitm_parse_parameters_(zhitm_parser_ *parser, zhitm_signature_ *signature) {
    if (zhitm_take_sign_(parser, ')')) {
        return 1;
    }
    do {
        if (signature->count == ZHIT_PARAMETERS_MAX) {
            return zhitm_refuse_row_(parser->text, "it has more parameters than ZHIT_PARAMETERS_MAX", "");
        }
        zhitm_parameter_ *parameter = &signature->parameters[signature->count];
        if (!zhitm_parse_parameter_(parser, parameter)) {
            return 0;
        }
        if (zhitm_find_parameter_(signature, parameter->name) >= 0) {
            return zhitm_refuse_row_(parser->text, "two parameters have the name ", parameter->name);
        }
        if (parameter->kind == ZHITM_STREAM_ && signature->has_stream) {
            return zhitm_refuse_row_(parser->text, "a method has at most one stream; write bytes for ",
                                     parameter->name);
        }
        signature->has_stream |= parameter->kind == ZHITM_STREAM_;
        signature->has_handles |= parameter->kind == ZHITM_HANDLE_;
        signature->count++;
    } while (zhitm_take_sign_(parser, ','));
    return zhitm_take_sign_(parser, ')') || zhitm_expected_(parser, "a comma or )");
}

/** Ties an array with `[n]` to the parameter `n`, or else to the first array with `[n]`. */
static inline int zhitm_tie_length_(const zhitm_signature_ *signature, zhitm_parameter_ *array) {
    const zhitm_parameter_ *parameters = signature->parameters;
    int index = zhitm_find_parameter_(signature, array->length);
    if (index >= 0 && (parameters[index].kind > ZHITM_INT64_ || parameters[index].is_array)) {
        return zhitm_refuse_row_(signature->method->signature, "a length must be an int or int64; change ",
                                 array->length);
    }
    for (int i = 0; index < 0; i++) {
        index = strcmp(parameters[i].length, array->length) == 0 ? i : -1;
    }
    array->length_from = index;
    return 1;
}

/** Parses the name of the method, and that of its type. */
static inline int zhitm_parse_names_(zhitm_parser_ *parser, zhitm_signature_ *signature) {
    if (!zhitm_take_name_(parser, signature->name, "the name of a method")) {
        return 0;
    }
    if (!zhitm_take_sign_(parser, '.')) {
        return 1;
    }
    if (!(signature->owner = zhitm_find_type_(parser->types, signature->name))) {
        return zhitm_refuse_row_(parser->text, "the table `types` lacks ", signature->name);
    }
    signature->has_handles = 1;
    return zhitm_take_name_(parser, signature->name, "the name of a method");
}

/** `signature` has its method, and room for ZHIT_PARAMETERS_MAX. On failure, it prints the reason and returns 0. */
static inline int zhitm_parse_signature_(zhitm_signature_ *signature, const zhit_type *types) {
    zhitm_parser_ parser = {signature->method->signature, signature->method->signature, types};
    if (!zhitm_parse_names_(&parser, signature)) {
        return 0;
    }
    if (!zhitm_take_sign_(&parser, '(')) {
        return zhitm_expected_(&parser, "(");
    }
    if (!zhitm_parse_parameters_(&parser, signature)) {
        return 0;
    }
    for (int i = 0; i < signature->count; i++) {
        zhitm_parameter_ *parameter = &signature->parameters[i];
        if (parameter->length[0] && parameter->fixed_length < 0 && !zhitm_tie_length_(signature, parameter)) {
            return 0;
        }
    }
    return zhitm_take_sign_(&parser, 0) || zhitm_expected_(&parser, "the end");
}

/* ======== tables.h ======== */

/* Checks the user's tables at the start, and finds methods in them. On failure, a check prints why and returns 0. */

typedef struct zhitm_table_ {
    zhitm_signature_ *signatures;
    size_t count;
} zhitm_table_;

static inline const zhitm_signature_ *zhitm_find_method_(const zhitm_table_ *table, const zhit_type *owner,
                                                         const char *name) {
    for (size_t i = 0; i < table->count; i++) {
        const zhitm_signature_ *signature = &table->signatures[i];
        if (signature->owner == owner && signature->name[0] == name[0] && strcmp(signature->name, name) == 0) {
            return signature;
        }
    }
    return NULL;
}

static inline int zhitm_check_types_(const zhit_type *types) {
    for (const zhit_type *type = types; type && type->name; type++) {
        size_t length = zhitm_word_length_(type->name);
        if (length == 0 || length > ZHIT_NAME_MAX || type->name[length] || zhitm_is_digit_(type->name[0])) {
            return zhitm_refuse_row_(type->name, "the name of a type must be an identifier within ZHIT_NAME_MAX", "");
        }
        if (zhitm_kind_of_(type->name) != ZHITM_HANDLE_ || zhitm_find_type_(types, type->name) != type) {
            return zhitm_refuse_row_(type->name, "this type exists already; choose another name", "");
        }
    }
    return 1;
}

static inline int zhitm_add_method_(zhitm_table_ *table, const zhit_method *method, const zhit_type *types,
                                    zhitm_arena_ *arena) {
    zhitm_parameter_ parameters[ZHIT_PARAMETERS_MAX];
    zhitm_signature_ signature;
    memset(&signature, 0, sizeof signature);
    signature.method = method;
    signature.parameters = parameters;
    if (!zhitm_parse_signature_(&signature, types)) {
        return 0;
    }
    if (!method->run) {
        return zhitm_refuse_row_(method->signature, "its function is NULL", "");
    }
    if (zhitm_find_method_(table, signature.owner, signature.name)) {
        return zhitm_refuse_row_(method->signature, "two methods have the name ", signature.name);
    }
    size_t size = (size_t)signature.count * sizeof *parameters;
    if (!(signature.parameters = (zhitm_parameter_ *)zhitm_allocate_(arena, size))) {
        return zhitm_refuse_row_(method->signature, "out of memory", "");
    }
    memcpy(signature.parameters, parameters, size);
    table->signatures[table->count++] = signature;
    return 1;
}

/** `methods` may be NULL. */
static inline int zhitm_parse_table_(zhitm_table_ *table, const zhit_method *methods, const zhit_type *types,
                                     zhitm_arena_ *arena) {
    size_t count = 0;
    while (methods && methods[count].signature) {
        count++;
    }
    if (!(table->signatures = (zhitm_signature_ *)zhitm_allocate_(arena, count * sizeof *table->signatures))) {
        fputs("cannot serve: out of memory\n", stderr);
        return 0;
    }
    table->count = 0;
    for (size_t i = 0; i < count; i++) {
        if (!zhitm_add_method_(table, &methods[i], types, arena)) {
            return 0;
        }
    }
    return 1;
}

static inline int zhitm_check_broadcasts_(const zhitm_table_ *table) {
    for (size_t i = 0; i < table->count; i++) {
        if (table->signatures[i].has_handles) {
            return zhitm_refuse_row_(table->signatures[i].method->signature,
                                     "a broadcast has no handles; move it to `methods`", "");
        }
    }
    return 1;
}

/* ======== handles.h ======== */

/* The handles of a page, and the objects they keep alive. A parent is older than its child, so no cycle forms. */

#define ZHITM_BUCKET_BITS_ 9

typedef struct zhitm_object_ {
    struct zhitm_object_ *next; /* in its bucket, or among the objects to destroy */
    const zhit_type *type;      /* NULL: it is forgotten */
    void *pointer;
    size_t users; /* its handles and children */
    struct zhitm_object_ **parents;
    size_t parent_count;
} zhitm_object_;

typedef struct zhitm_handle_ {
    uint64_t number;
    zhitm_object_ *object;
} zhitm_handle_;

typedef struct zhitm_handles_ {
    zhitm_handle_ *handles; /* in the order of their numbers */
    size_t count;
    size_t size;
    size_t object_count;
    zhitm_object_ *buckets[1 << ZHITM_BUCKET_BITS_]; /* the objects, by their pointers */
} zhitm_handles_;

/** Returns the link to this object, or the empty link at the end of its bucket. */
static inline zhitm_object_ **zhitm_link_of_(zhitm_handles_ *all, const zhit_type *type, const void *pointer) {
    uint32_t hash = (uint32_t)((uintptr_t)pointer >> 3) * 2654435769U; /* Fibonacci hashing */
    zhitm_object_ **link = &all->buckets[hash >> (32 - ZHITM_BUCKET_BITS_)];
    while (*link && ((*link)->pointer != pointer || (*link)->type != type)) {
        link = &(*link)->next;
    }
    return link;
}

/** Returns the object of a pointer. Only a new one gets the parents. Returns NULL without memory. */
static inline zhitm_object_ *zhitm_object_of_(zhitm_handles_ *all, const zhit_type *type, void *pointer,
                                              zhitm_object_ *const *parents, size_t parent_count) {
    zhitm_object_ **link = zhitm_link_of_(all, type, pointer);
    if (*link) {
        return *link;
    }
    zhitm_object_ *object = (zhitm_object_ *)calloc(1, sizeof *object + parent_count * sizeof(zhitm_object_ *));
    if (!object) {
        return NULL;
    }
    object->type = type;
    object->pointer = pointer;
    object->parents = (zhitm_object_ **)(void *)(object + 1);
    object->parent_count = parent_count;
    for (size_t i = 0; i < parent_count; i++) {
        object->parents[i] = parents[i];
        parents[i]->users++;
    }
    all->object_count++;
    return *link = object;
}

/** The object stays for its handles and children, but under another key, because a new object can get its address. */
static inline void zhitm_forget_object_(zhitm_handles_ *all, const zhit_type *type, const void *pointer) {
    zhitm_object_ **link = zhitm_link_of_(all, type, pointer);
    zhitm_object_ *object = *link;
    if (object) {
        *link = object->next;
        object->next = NULL;
        object->type = NULL;
        object->pointer = object;
        *zhitm_link_of_(all, NULL, object) = object;
    }
}

/** Makes room for one more handle. Returns 0 without memory. */
static inline int zhitm_reserve_handle_(zhitm_handles_ *all) {
    if (all->count < all->size) {
        return 1;
    }
    size_t size = 2 * all->size + 16;
    zhitm_handle_ *larger = (zhitm_handle_ *)realloc(all->handles, size * sizeof *larger);
    if (!larger) {
        return 0;
    }
    all->handles = larger;
    all->size = size;
    return 1;
}

/** Needs reserved room, and a number above all earlier ones. */
static inline void zhitm_add_handle_(zhitm_handles_ *all, uint64_t number, zhitm_object_ *object) {
    all->handles[all->count].number = number;
    all->handles[all->count++].object = object;
    object->users++;
}

static inline zhitm_handle_ *zhitm_find_handle_(const zhitm_handles_ *all, uint64_t number) {
    size_t low = 0;
    for (size_t high = all->count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (all->handles[middle].number < number) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low < all->count && all->handles[low].number == number ? &all->handles[low] : NULL;
}

/** Takes a user from an object. If it was the last one, the object moves to the list `unused`. */
static inline void zhitm_remove_user_(zhitm_handles_ *all, zhitm_object_ *object, zhitm_object_ **unused) {
    if (--object->users == 0) {
        *zhitm_link_of_(all, object->type, object->pointer) = object->next;
        all->object_count--;
        object->next = *unused;
        *unused = object;
    }
}

/** Removes a handle, and the objects that only it has kept alive. It does not recurse, because a chain can be long. */
static inline void zhitm_drop_handle_(zhitm_handles_ *all, zhitm_handle_ *handle, int destroys) {
    zhitm_object_ *unused = NULL;
    zhitm_remove_user_(all, handle->object, &unused);
    all->count--;
    memmove(handle, handle + 1, (all->count - (size_t)(handle - all->handles)) * sizeof *handle);
    while (unused) {
        zhitm_object_ *object = unused;
        unused = object->next;
        if (destroys && object->type && object->type->destroy) {
            object->type->destroy(object->pointer);
        }
        for (size_t i = 0; i < object->parent_count; i++) {
            zhitm_remove_user_(all, object->parents[i], &unused);
        }
        free(object);
    }
}

/** Drops all handles from the number `first` on, the newest first. */
static inline void zhitm_drop_handles_(zhitm_handles_ *all, uint64_t first, int destroys) {
    while (all->count > 0 && all->handles[all->count - 1].number >= first) {
        zhitm_drop_handle_(all, &all->handles[all->count - 1], destroys);
    }
}

/* ======== state.h ======== */

/* The state of the server, of a thread, of a page and of a call. */

typedef struct zhitm_service_ zhitm_service_;

/** What zhit.h passes on as its context, and as the context of a thread. */
typedef struct zhitm_context_ {
    zhitm_service_ *service;
    void *own; /* the user's context */
} zhitm_context_;

struct zhitm_service_ {
    zhit_methods user;
    zhitm_context_ context;
    zhitm_table_ methods;
    zhitm_table_ broadcasts;
    zhitm_arena_ arena;
    uint64_t last_handle __attribute__((aligned(8))); /* of all pages, so that one's numbers are invalid in another */
};

/** A Hit, or a broadcast. */
typedef struct zhitm_page_ {
    zhitm_service_ *service;
    void *context;
    void *state;
    int is_open;
    int is_broadcast;
    zhitm_handles_ handles;

    /* The memory that its calls reuse. */
    zhitm_arena_ arena;
    zhitm_buffer_ line;      /* of the request, and the bytes that have arrived with it */
    zhitm_buffer_ results;   /* the line of the reply, from its first result on */
    zhitm_buffer_ collected; /* the pieces, if the page does not take them one by one */
    zhitm_buffer_ reply;     /* only of a broadcast */
    zhitm_name_ error_name;
    char error_message[ZHIT_ERROR_MAX + 1];
} zhitm_page_;

/** Bytes of the request that are in memory. */
typedef struct zhitm_span_ {
    char *bytes;
    size_t length;
} zhitm_span_;

typedef struct zhitm_argument_ {
    const char *json;
    union {
        int integer; /* also a bool */
        int64_t integer64;
        double real;
        void *pointer;
    } as;
    size_t length;
} zhitm_argument_;

/** A buffer of the reply. */
typedef struct zhitm_part_ {
    struct zhitm_part_ *next;
    const void *bytes;
    size_t length;
} zhitm_part_;

/** The keys of a request. */
enum {
    ZHITM_KEY_DO_,
    ZHITM_KEY_METHOD_,
    ZHITM_KEY_OBJECT_,
    ZHITM_KEY_ARGS_,
    ZHITM_KEY_KWARGS_,
    ZHITM_KEY_BUFFERS_,
    ZHITM_KEY_RELEASE_,
    ZHITM_KEY_ACCEPT_,
    ZHITM_KEY_LAST_,
    ZHITM_KEY_PICKLE_,
    ZHITM_KEYS_
};

struct zhit_call {
    zhitm_page_ *page;
    zhit_hit *hit;

    /* The request. */
    const char *request[ZHITM_KEYS_]; /* the value of each key, or NULL */
    zhitm_span_ ahead;                /* the next bytes of the request or stream */
    int has_more;                     /* whether the Hit has further bytes behind these */
    int is_cut;
    zhitm_span_ *buffers; /* `bytes` is NULL after a marker has used one */
    size_t buffer_count;
    int accepts_ndarray;
    int accepts_pieces;
    int is_last;

    /* The method. */
    const zhitm_signature_ *signature;
    void *self;
    zhitm_argument_ *arguments;
    int has_stream_marker;
    zhitm_span_ stream_bytes; /* if the page has passed bytes as the stream */
    zhitm_object_ **parents;  /* of new objects */
    size_t parent_count;
    int has_returned;

    /* The reply. */
    const char *error_module; /* "native:" or "builtins:"; NULL until the call fails */
    size_t result_count;
    int is_list;
    uint64_t first_handle; /* that this call has returned, or 0 */
    zhitm_part_ *parts;
    zhitm_part_ *last_part;
    size_t part_count;
    size_t part_bytes;
    int has_collected;
    int64_t period_start; /* for the limit of pieces that leave at once */
    int period_pieces;
};

/* ======== errors.h ======== */

/* How a call fails. From here on, a function that returns 0 or NULL for an error has failed the call. */

#define ZHITM_TYPE_ERROR_ "TypeError"
#define ZHITM_VALUE_ERROR_ "ValueError"

/** Returns 0 if the call has failed before. Otherwise the caller must write the message. */
static inline int zhitm_begin_error_(zhit_call *call, const char *module, const char *name) {
    if (call->error_module) {
        return 0;
    }
    call->error_module = module;
    snprintf(call->page->error_name, sizeof call->page->error_name, "%s", name && *name ? name : "Error");
    call->page->error_message[0] = 0;
    return 1;
}

ZHITM_PRINTF_(2, 0) static inline void zhitm_add_to_message_(zhit_call *call, const char *format, va_list values) {
    char *message = call->page->error_message;
    size_t length = strlen(message);
    if (vsnprintf(message + length, ZHIT_ERROR_MAX + 1 - length, format, values) < 0) {
        message[length] = 0;
    }
}

static inline void zhit_raise(zhit_call *call, const char *name, const char *format, ...) {
    if (zhitm_begin_error_(call, "native:", name)) {
        va_list values;
        va_start(values, format);
        zhitm_add_to_message_(call, format, values);
        va_end(values);
    }
}

/** Fails with one of Python's own classes. The message begins with the signature, as soon as that is known. */
ZHITM_PRINTF_(3, 4) static inline void zhitm_fail_(zhit_call *call, const char *name, const char *format, ...) {
    if (!zhitm_begin_error_(call, "builtins:", name)) {
        return;
    }
    if (call->signature) {
        snprintf(call->page->error_message, sizeof call->page->error_message,
                 "cannot call %s: ", call->signature->method->signature);
    }
    va_list values;
    va_start(values, format);
    zhitm_add_to_message_(call, format, values);
    va_end(values);
}

/* A macro, because analyzers do not see the result of a variadic function. */
#define ZHITM_REFUSE_(...) (zhitm_fail_(__VA_ARGS__), 0)

static inline int zhitm_out_of_memory_(zhit_call *call) {
    return ZHITM_REFUSE_(call, "MemoryError", "the server is out of memory");
}

/** Allocates until the end of the call. Without memory, it fails the call and returns NULL. */
static inline void *zhitm_new_(zhit_call *call, size_t count, size_t size) {
    size_t total;
    void *memory = __builtin_mul_overflow(count, size, &total) ? NULL : zhitm_allocate_(&call->page->arena, total);
    if (!memory) {
        zhitm_out_of_memory_(call);
    }
    return memory;
}

/** Ends the process, because a method contradicts its own tables. No page can cause this. */
ZHITM_PRINTF_(2, 3)
__attribute__((noreturn)) static inline void zhitm_abort_(const zhit_call *call, const char *format, ...) {
    va_list values;
    va_start(values, format);
    fprintf(stderr, "cannot run %s: ", call->signature->method->signature);
    vfprintf(stderr, format, values);
    fputs("\n", stderr);
    fflush(stderr);
    va_end(values);
    abort();
}

/* ======== request.h ======== */

/* Reads the line and the buffers of a request. */

#define ZHITM_LINE_STEP_ 4096 /* the line is read in steps of this size, so few bytes of buffers are copied twice */

/** Reads up to `size` bytes, which must not be 0. Returns 0 at the end of the request, and -1 if it is cut. */
static inline ssize_t zhitm_read_(zhit_call *call, void *to, size_t size) {
    if (call->ahead.length > 0) {
        size_t count = zhit_min_(size, call->ahead.length);
        memcpy(to, call->ahead.bytes, count);
        call->ahead.bytes += count;
        call->ahead.length -= count;
        return (ssize_t)count;
    }
    ssize_t count = call->has_more ? zhit_read(call->hit, to, size) : 0;
    call->has_more = count > 0;
    if (count < 0) {
        call->is_cut = 1;
        zhitm_fail_(call, "ConnectionError", "the request is incomplete");
    }
    return call->is_cut ? -1 : count;
}

static inline int zhitm_invalid_request_(zhit_call *call, const char *problem) {
    return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_, "%s%s", call->signature ? "" : "cannot read the request: ", problem);
}

/** Adds the next bytes of the request to its line. */
static inline int zhitm_extend_line_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->line;
    size_t step = zhit_min_(ZHITM_LINE_STEP_, line->most - line->length);
    if (step == 0) {
        return zhitm_invalid_request_(call, "its line is longer than ZHIT_LINE_MAX; send bytes or a stream");
    }
    if (!zhitm_grow_(line, step)) {
        return zhitm_out_of_memory_(call);
    }
    ssize_t count = zhitm_read_(call, line->bytes + line->length, step);
    if (count <= 0) {
        return zhitm_invalid_request_(call, "it has no line feed; this server takes calls of methods (docs/calls.md)");
    }
    line->length += (size_t)count;
    return 1;
}

/** Reads the line, and replaces its line feed with a 0 byte. Returns this end, or NULL. */
static inline const char *zhitm_read_line_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->line;
    char *end = NULL;
    for (size_t searched = 0; !end; searched = line->length) {
        if (searched == line->length && !zhitm_extend_line_(call)) {
            return NULL;
        }
        end = (char *)memchr(line->bytes + searched, '\n', line->length - searched);
    }
    *end = 0;
    call->ahead.bytes = end + 1;
    call->ahead.length = line->length - (size_t)(end + 1 - line->bytes);
    return end;
}

/** Reads and checks the line, and finds its keys. */
static inline int zhitm_read_keys_(zhit_call *call) {
    static const char *const keys[ZHITM_KEYS_] = {"do",      "method",  "object", "args", "kwargs",
                                                  "buffers", "release", "accept", "last", "key"};
    static const int arrays[] = {ZHITM_KEY_ARGS_, ZHITM_KEY_BUFFERS_, ZHITM_KEY_RELEASE_, ZHITM_KEY_ACCEPT_};
    const char *line_end = zhitm_read_line_(call);
    if (!line_end) {
        return 0;
    }
    const char *object = zhitm_skip_spaces_(call->page->line.bytes);
    const char *end = *object == '{' ? zhitm_skip_value_(object, ZHIT_DEPTH_MAX) : NULL;
    if (!end || zhitm_skip_spaces_(end) != line_end) {
        return zhitm_invalid_request_(call, "its line must be one object of JSON, nested at most ZHIT_DEPTH_MAX deep");
    }
    zhitm_find_members_(object, keys, call->request, ZHITM_KEYS_);
    for (size_t i = 0; i < sizeof arrays / sizeof *arrays; i++) {
        if (call->request[arrays[i]] && *call->request[arrays[i]] != '[') {
            return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_, "cannot read the request: `%s` must be an array",
                                 keys[arrays[i]]);
        }
    }
    return 1;
}

static inline void zhitm_read_accept_(zhit_call *call) {
    for (const char *item = zhitm_first_(call->request[ZHITM_KEY_ACCEPT_]); item; item = zhitm_next_(item)) {
        zhitm_name_ name;
        zhitm_read_name_(item, name);
        call->accepts_ndarray |= strcmp(name, "ndarray") == 0;
        call->accepts_pieces |= strcmp(name, "pieces") == 0 && !call->page->is_broadcast;
    }
}

/** Checks all sizes before the first buffer takes memory. */
static inline int zhitm_read_sizes_(zhit_call *call) {
    size_t count = zhitm_count_items_(call->request[ZHITM_KEY_BUFFERS_]);
    if (count > ZHIT_BUFFERS_MAX) {
        return zhitm_invalid_request_(call, "it has more buffers than ZHIT_BUFFERS_MAX");
    }
    if (!(call->buffers = (zhitm_span_ *)zhitm_new_(call, count, sizeof *call->buffers))) {
        return 0;
    }
    size_t left = ZHIT_MESSAGE_MAX;
    const char *item = zhitm_first_(call->request[ZHITM_KEY_BUFFERS_]);
    for (size_t i = 0; i < count; i++, item = zhitm_next_(item)) {
        uint64_t size;
        if (!zhitm_read_natural_(item, &size)) {
            return zhitm_invalid_request_(call, "`buffers` must have sizes");
        }
        if (size > left) {
            return zhitm_invalid_request_(call, "its buffers are larger than ZHIT_MESSAGE_MAX; send a stream");
        }
        call->buffers[i].length = (size_t)size;
        left -= (size_t)size;
    }
    call->buffer_count = count;
    return 1;
}

/** Each buffer gets aligned memory, where the method can use it, and a 0 byte at its end. */
static inline int zhitm_read_buffer_(zhit_call *call, zhitm_span_ *buffer) {
    if (!(buffer->bytes = (char *)zhitm_new_(call, buffer->length + 1, 1))) {
        return 0;
    }
    buffer->bytes[buffer->length] = 0;
    for (size_t done = 0; done < buffer->length;) {
        ssize_t count = zhitm_read_(call, buffer->bytes + done, buffer->length - done);
        if (count <= 0) {
            return zhitm_invalid_request_(call, "it has fewer bytes than `buffers` says");
        }
        done += (size_t)count;
    }
    return 1;
}

static inline int zhitm_read_buffers_(zhit_call *call) {
    int is_valid = zhitm_read_sizes_(call);
    for (size_t i = 0; is_valid && i < call->buffer_count; i++) {
        is_valid = zhitm_read_buffer_(call, &call->buffers[i]);
    }
    return is_valid;
}

/** Waits until the request is complete. */
static inline int zhitm_read_end_(zhit_call *call) {
    char byte;
    return zhitm_read_(call, &byte, 1) == 0 ||
           zhitm_invalid_request_(call, "the request has more bytes than `buffers` says");
}

/* ======== values.h ======== */

/* Finds out what a value of a request is, and reads the content of markers. */

typedef enum zhitm_form_ {
    ZHITM_IS_OTHER_,
    ZHITM_IS_BOOL_,
    ZHITM_IS_NUMBER_,
    ZHITM_IS_STRING_,
    ZHITM_IS_LIST_,
    ZHITM_IS_OBJECT_,
    ZHITM_IS_PAIRS_,
    ZHITM_IS_BYTES_,
    ZHITM_IS_LONG_TEXT_,
    ZHITM_IS_HEX_,
    ZHITM_IS_NONFINITE_,
    ZHITM_IS_NDARRAY_,
    ZHITM_IS_NPSCALAR_,
    ZHITM_IS_HANDLE_,
    ZHITM_IS_STREAM_
} zhitm_form_;

typedef struct zhitm_value_ {
    zhitm_form_ form;
    const char *description; /* for errors; NULL for a marker, which has its name */
    zhitm_name_ marker;
    const char *content; /* the value itself, or `v` of a marker */
    const char *dtype;
    const char *shape;
} zhitm_value_;

static inline zhitm_form_ zhitm_form_of_marker_(const char *name, const char *content) {
    static const struct {
        const char *name;
        zhitm_form_ form;
    } markers[] = {{"handle", ZHITM_IS_HANDLE_}, {"bytes", ZHITM_IS_BYTES_},     {"ndarray", ZHITM_IS_NDARRAY_},
                   {"stream", ZHITM_IS_STREAM_}, {"bytearray", ZHITM_IS_BYTES_}, {"str", ZHITM_IS_LONG_TEXT_},
                   {"int", ZHITM_IS_HEX_},       {"float", ZHITM_IS_NONFINITE_}, {"npscalar", ZHITM_IS_NPSCALAR_},
                   {"tuple", ZHITM_IS_LIST_},    {"dict", ZHITM_IS_PAIRS_}};
    for (size_t i = 0; content && i < sizeof markers / sizeof *markers; i++) {
        if (strcmp(name, markers[i].name) == 0) {
            int needs_array = markers[i].form == ZHITM_IS_LIST_ || markers[i].form == ZHITM_IS_PAIRS_;
            return needs_array && *content != '[' ? ZHITM_IS_OTHER_ : markers[i].form;
        }
    }
    return ZHITM_IS_OTHER_;
}

static inline void zhitm_set_form_(zhitm_value_ *value, zhitm_form_ form, const char *description) {
    value->form = form;
    value->description = description;
}

static inline void zhitm_inspect_object_(const char *json, zhitm_value_ *value) {
    static const char *const keys[] = {"$", "v", "dtype", "shape"};
    const char *members[4];
    zhitm_find_members_(json, keys, members, 4);
    if (!members[0]) {
        zhitm_set_form_(value, ZHITM_IS_OBJECT_, "a dict");
        return;
    }
    zhitm_read_name_(members[0], value->marker);
    zhitm_set_form_(value, zhitm_form_of_marker_(value->marker, members[1]), NULL);
    value->content = members[1];
    value->dtype = members[2];
    value->shape = members[3];
}

static inline void zhitm_inspect_(const char *json, zhitm_value_ *value) {
    value->content = json;
    value->dtype = NULL;
    value->shape = NULL;
    switch (*json) {
    case '{':
        zhitm_inspect_object_(json, value);
        break;
    case '[':
        zhitm_set_form_(value, ZHITM_IS_LIST_, "an array");
        break;
    case '"':
        zhitm_set_form_(value, ZHITM_IS_STRING_, "text");
        break;
    case 't':
    case 'f':
        zhitm_set_form_(value, ZHITM_IS_BOOL_, "a bool");
        break;
    case 'n':
        zhitm_set_form_(value, ZHITM_IS_OTHER_, "null");
        break;
    default:
        zhitm_set_form_(value, ZHITM_IS_NUMBER_, "a number");
    }
}

/** Takes the buffer of a marker. Returns 0 if there is none, or if another marker has used it. */
static inline int zhitm_take_buffer_(zhit_call *call, const zhitm_value_ *value, zhitm_span_ *buffer) {
    uint64_t index;
    if (!zhitm_read_natural_(value->content, &index) || index >= call->buffer_count || !call->buffers[index].bytes) {
        return zhitm_invalid_request_(call, "each marker needs the index of a buffer of its own");
    }
    *buffer = call->buffers[index];
    call->buffers[index].bytes = NULL;
    return 1;
}

/** Takes the buffer of an `ndarray` or `npscalar`, which must have so many items. */
static inline int zhitm_take_items_(zhit_call *call, const zhitm_value_ *value, const zhitm_dtype_ *dtype,
                                    uint64_t count, zhitm_span_ *buffer) {
    if (!zhitm_take_buffer_(call, value, buffer)) {
        return 0;
    }
    int fits = count <= buffer->length && count * dtype->size == buffer->length;
    return fits || zhitm_invalid_request_(call, "the size of a buffer differs from its dtype and shape");
}

static inline zhitm_number_ zhitm_read_npscalar_(zhit_call *call, const zhitm_value_ *value) {
    zhitm_dtype_ dtype;
    zhitm_span_ buffer;
    if (!zhitm_read_dtype_(value->dtype, &dtype) || !zhitm_take_items_(call, value, &dtype, 1, &buffer)) {
        return zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
    }
    return zhitm_read_item_(buffer.bytes, &dtype);
}

/** Reads a number or a bool in any of their forms. */
static inline zhitm_number_ zhitm_number_of_(zhit_call *call, const zhitm_value_ *value) {
    if (value->form == ZHITM_IS_NUMBER_) {
        return zhitm_read_json_number_(value->content);
    }
    if (value->form == ZHITM_IS_BOOL_) {
        return zhitm_new_number_(ZHITM_TRUTH_, *value->content == 't', 0);
    }
    if (value->form == ZHITM_IS_HEX_) {
        return zhitm_read_hex_(value->content);
    }
    if (value->form == ZHITM_IS_NONFINITE_) {
        return zhitm_read_nonfinite_(value->content);
    }
    return value->form == ZHITM_IS_NPSCALAR_ ? zhitm_read_npscalar_(call, value)
                                             : zhitm_new_number_(ZHITM_NO_NUMBER_, 0, 0);
}

/* ======== conversions.h ======== */

/* Converts one value of a request to the type of its parameter. */

#define ZHITM_NO_ITEM_ SIZE_MAX

/** A parameter, or one of its items. */
typedef struct zhitm_place_ {
    zhit_call *call;
    const zhitm_parameter_ *parameter;
    size_t item;
} zhitm_place_;

/** Fails with a message such as "rows[2] must be int, not text". `got` may be NULL. */
static inline int zhitm_must_be_(const zhitm_place_ *place, const char *error, const char *wanted, const char *got) {
    char item[24] = "";
    if (place->item != ZHITM_NO_ITEM_) {
        snprintf(item, sizeof item, "[%lu]", (unsigned long)place->item);
    }
    return ZHITM_REFUSE_(place->call, error, "%s%s must be %s%s%s", place->parameter->name, item, wanted,
                         got ? ", not " : "", got ? got : "");
}

static inline int zhitm_wrong_type_(const zhitm_place_ *place, const char *wanted, const zhitm_value_ *value) {
    return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, wanted, value->description ? value->description : value->marker);
}

static inline int zhitm_check_number_(const zhitm_place_ *place, const zhitm_number_ *number) {
    static const char *const ranges[] = {"within 32 bits", "within 64 bits", "within the range of double"};
    zhitm_kind_ kind = place->parameter->kind;
    int is_truth = number->kind == ZHITM_TRUTH_;
    if (is_truth != (kind == ZHITM_BOOL_)) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, zhitm_kind_name_(kind), is_truth ? "a bool" : "a number");
    }
    if (kind == ZHITM_BOOL_) {
        return 1;
    }
    if (number->kind == ZHITM_REAL_ && kind != ZHITM_DOUBLE_) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, zhitm_kind_name_(kind), "a float");
    }
    if (kind == ZHITM_DOUBLE_ && number->kind == ZHITM_INTEGER_ &&
        (number->real >= (double)INT64_MAX || (int64_t)number->real != number->integer)) {
        return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "a float, or an integer that a double holds exactly", NULL);
    }
    int fits = kind == ZHITM_DOUBLE_ ? number->kind != ZHITM_OVERFLOW_ : number->kind == ZHITM_INTEGER_;
    if (kind == ZHITM_INT_ && (number->integer < INT_MIN || number->integer > INT_MAX)) {
        fits = 0;
    }
    return fits || zhitm_must_be_(place, ZHITM_VALUE_ERROR_, ranges[kind], NULL);
}

/** Stores an int, int64, double or bool. */
static inline int zhitm_store_number_(const zhitm_place_ *place, zhitm_number_ number, void *to) {
    if (!zhitm_check_number_(place, &number)) {
        return 0;
    }
    if (place->parameter->kind == ZHITM_DOUBLE_) {
        *(double *)to = number.real;
    } else if (place->parameter->kind == ZHITM_INT64_) {
        *(int64_t *)to = number.integer;
    } else {
        *(int *)to = (int)number.integer;
    }
    return 1;
}

static inline int zhitm_convert_number_(const zhitm_place_ *place, const zhitm_value_ *value, void *to) {
    zhitm_number_ number = zhitm_number_of_(place->call, value);
    if (number.kind == ZHITM_NO_NUMBER_) {
        return zhitm_wrong_type_(place, zhitm_kind_name_(place->parameter->kind), value);
    }
    return zhitm_store_number_(place, number, to);
}

static inline int zhitm_convert_list_(zhitm_place_ place, const char *list, zhitm_argument_ *argument) {
    size_t size = zhitm_item_size_(place.parameter->kind);
    argument->length = zhitm_count_items_(list);
    char *items = (char *)(argument->as.pointer = zhitm_new_(place.call, argument->length, size));
    place.item = 0;
    for (const char *item = zhitm_first_(list); items && item; item = zhitm_next_(item), place.item++) {
        zhitm_value_ value;
        zhitm_inspect_(item, &value);
        if (!zhitm_convert_number_(&place, &value, items + place.item * size)) {
            return 0;
        }
    }
    return items != NULL;
}

/** If the items have the parameter's type, the method gets the buffer itself. */
static inline int zhitm_convert_items_(zhitm_place_ place, const zhitm_dtype_ *dtype, char *buffer,
                                       zhitm_argument_ *argument) {
    size_t size = zhitm_item_size_(place.parameter->kind);
    char kind = place.parameter->kind == ZHITM_DOUBLE_ ? 'f' : 'i';
    if (dtype->kind == kind && dtype->size == size && dtype->order == ZHITM_OWN_ORDER_) {
        argument->as.pointer = buffer;
        return 1;
    }
    char *items = (char *)(argument->as.pointer = zhitm_new_(place.call, argument->length, size));
    for (place.item = 0; items && place.item < argument->length; place.item++) {
        zhitm_number_ number = zhitm_read_item_(buffer + place.item * dtype->size, dtype);
        if (!zhitm_store_number_(&place, number, items + place.item * size)) {
            return 0;
        }
    }
    return items != NULL;
}

static inline int zhitm_convert_ndarray_(const zhitm_place_ *place, const zhitm_value_ *value,
                                         zhitm_argument_ *argument) {
    zhitm_dtype_ dtype;
    if (!zhitm_read_dtype_(value->dtype, &dtype)) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, "an array of integers, or of floats with 32 or 64 bits", NULL);
    }
    uint64_t count;
    const char *extent = zhitm_begins_(value->shape, '[') ? zhitm_first_(value->shape) : NULL;
    if (!zhitm_read_natural_(extent, &count) || zhitm_next_(extent)) {
        return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "an array with one dimension", NULL);
    }
    zhitm_span_ buffer;
    argument->length = (size_t)count;
    return zhitm_take_items_(place->call, value, &dtype, count, &buffer) &&
           zhitm_convert_items_(*place, &dtype, buffer.bytes, argument);
}

static inline int zhitm_convert_array_(const zhitm_place_ *place, const zhitm_value_ *value,
                                       zhitm_argument_ *argument) {
    if (value->form == ZHITM_IS_LIST_) {
        return zhitm_convert_list_(*place, value->content, argument);
    }
    return value->form == ZHITM_IS_NDARRAY_ ? zhitm_convert_ndarray_(place, value, argument)
                                            : zhitm_wrong_type_(place, "an array", value);
}

static inline int zhitm_decode_text_(zhit_call *call, const char *json, zhitm_span_ *text) {
    size_t size = (size_t)(zhitm_skip_string_(json) - json); /* an escape is longer than its character */
    if (!(text->bytes = (char *)zhitm_new_(call, size, 1))) {
        return 0;
    }
    text->length = zhitm_decode_string_(json, text->bytes, size);
    return text->length < size;
}

static inline int zhitm_convert_text_(const zhitm_place_ *place, const zhitm_value_ *value, zhitm_argument_ *argument) {
    zhitm_span_ text;
    int is_long = value->form == ZHITM_IS_LONG_TEXT_;
    if (!is_long && value->form != ZHITM_IS_STRING_) {
        return zhitm_wrong_type_(place, "text", value);
    }
    if (!(is_long ? zhitm_take_buffer_(place->call, value, &text)
                  : zhitm_decode_text_(place->call, value->content, &text))) {
        return 0;
    }
    argument->as.pointer = text.bytes;
    argument->length = text.length;
    return zhitm_valid_length_(text.bytes) == text.length ||
           zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "valid UTF-8, without 0 bytes and lone surrogates", NULL);
}

static inline int zhitm_convert_bytes_(const zhitm_place_ *place, const zhitm_value_ *value,
                                       zhitm_argument_ *argument) {
    zhitm_span_ buffer;
    if (value->form != ZHITM_IS_BYTES_) {
        return zhitm_wrong_type_(place, "bytes", value);
    }
    if (!zhitm_take_buffer_(place->call, value, &buffer)) {
        return 0;
    }
    argument->as.pointer = buffer.bytes;
    argument->length = buffer.length;
    return 1;
}

static inline int zhitm_convert_stream_(const zhitm_place_ *place, const zhitm_value_ *value) {
    uint64_t index;
    if (value->form == ZHITM_IS_BYTES_) {
        return zhitm_take_buffer_(place->call, value, &place->call->stream_bytes);
    }
    if (value->form != ZHITM_IS_STREAM_) {
        return zhitm_wrong_type_(place, "a stream or bytes", value);
    }
    place->call->has_stream_marker = 1;
    return (zhitm_read_natural_(value->content, &index) && index == 0) ||
           zhitm_invalid_request_(place->call, "`v` of a stream must be 0");
}

/** Returns the object of a handle of this page, or NULL. */
static inline zhitm_object_ *zhitm_find_object_(const zhit_call *call, const char *json) {
    uint64_t number;
    const zhitm_handle_ *handle =
        zhitm_read_natural_(json, &number) ? zhitm_find_handle_(&call->page->handles, number) : NULL;
    return handle && handle->object->type ? handle->object : NULL;
}

static inline int zhitm_convert_handle_(const zhitm_place_ *place, const zhitm_value_ *value,
                                        zhitm_argument_ *argument) {
    const zhit_type *type = place->parameter->type;
    if (value->form != ZHITM_IS_HANDLE_) {
        return zhitm_wrong_type_(place, type->name, value);
    }
    zhitm_object_ *object = zhitm_find_object_(place->call, value->content);
    if (!object) {
        return zhitm_must_be_(place, ZHITM_VALUE_ERROR_, "a handle of this page",
                              "one that is released or belongs to another page");
    }
    if (object->type != type) {
        return zhitm_must_be_(place, ZHITM_TYPE_ERROR_, type->name, object->type->name);
    }
    argument->as.pointer = object->pointer;
    place->call->parents[place->call->parent_count++] = object;
    return 1;
}

static inline int zhitm_convert_(zhit_call *call, const zhitm_parameter_ *parameter, zhitm_argument_ *argument) {
    zhitm_place_ place = {call, parameter, ZHITM_NO_ITEM_};
    zhitm_value_ value;
    zhitm_inspect_(argument->json, &value);
    if (parameter->is_array) {
        return zhitm_convert_array_(&place, &value, argument);
    }
    if (parameter->kind == ZHITM_TEXT_) {
        return zhitm_convert_text_(&place, &value, argument);
    }
    if (parameter->kind == ZHITM_BYTES_) {
        return zhitm_convert_bytes_(&place, &value, argument);
    }
    if (parameter->kind == ZHITM_STREAM_) {
        return zhitm_convert_stream_(&place, &value);
    }
    if (parameter->kind == ZHITM_HANDLE_) {
        return zhitm_convert_handle_(&place, &value, argument);
    }
    return zhitm_convert_number_(&place, &value, &argument->as);
}

/* ======== arguments.h ======== */

/* Assigns the arguments of a request to the parameters of its method, and checks them. */

static inline int zhitm_assign_args_(zhit_call *call) {
    const char *args = call->request[ZHITM_KEY_ARGS_];
    int count = 0;
    for (const char *item = zhitm_first_(args); item; item = zhitm_next_(item)) {
        if (count == call->signature->count) {
            return ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "too many arguments: it takes %d, not %lu", count,
                                 (unsigned long)zhitm_count_items_(args));
        }
        call->arguments[count++].json = item;
    }
    return 1;
}

static inline int zhitm_assign_keyword_(zhit_call *call, const char *key, const char *json) {
    zhitm_name_ name;
    zhitm_read_name_(key, name);
    int index = zhitm_find_parameter_(call->signature, name);
    if (index < 0) {
        return ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "it has no parameter %s", name);
    }
    if (call->arguments[index].json) {
        return ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "%s is given twice", name);
    }
    call->arguments[index].json = json;
    return 1;
}

/** Assigns the content of the marker `dict`. */
static inline int zhitm_assign_pairs_(zhit_call *call, const char *pairs) {
    for (const char *pair = zhitm_first_(pairs); pair; pair = zhitm_next_(pair)) {
        if (*pair != '[' || zhitm_count_items_(pair) != 2) {
            return zhitm_invalid_request_(call, "a dict must have pairs");
        }
        if (!zhitm_assign_keyword_(call, zhitm_first_(pair), zhitm_next_(zhitm_first_(pair)))) {
            return 0;
        }
    }
    return 1;
}

static inline int zhitm_assign_kwargs_(zhit_call *call) {
    zhitm_value_ kwargs;
    if (!call->request[ZHITM_KEY_KWARGS_]) {
        return 1;
    }
    zhitm_inspect_(call->request[ZHITM_KEY_KWARGS_], &kwargs);
    if (kwargs.form == ZHITM_IS_PAIRS_) {
        return zhitm_assign_pairs_(call, kwargs.content);
    }
    if (kwargs.form != ZHITM_IS_OBJECT_) {
        return zhitm_invalid_request_(call, "`kwargs` must be a dict");
    }
    for (const char *key = zhitm_first_(kwargs.content), *json; (json = zhitm_next_(key)); key = zhitm_next_(json)) {
        if (!zhitm_assign_keyword_(call, key, json)) {
            return 0;
        }
    }
    return 1;
}

/** The length that a parameter sets for arrays: its own length, or its value. */
static inline int64_t zhitm_length_set_by_(const zhit_call *call, int index) {
    const zhitm_parameter_ *parameter = &call->signature->parameters[index];
    const zhitm_argument_ *argument = &call->arguments[index];
    if (parameter->is_array) {
        return (int64_t)argument->length;
    }
    return parameter->kind == ZHITM_INT_ ? argument->as.integer : argument->as.integer64;
}

static inline int zhitm_check_length_(zhit_call *call, int index) {
    const zhitm_parameter_ *array = &call->signature->parameters[index];
    int source = array->length_from;
    if (source < 0 && array->fixed_length < 0) {
        return 1;
    }
    long long wanted = source < 0 ? array->fixed_length : zhitm_length_set_by_(call, source);
    long long length = (long long)call->arguments[index].length;
    return length == wanted || ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_, "%s must have the length %lld%s%s, not %lld",
                                             array->name, wanted, source < 0 ? "" : " because of ",
                                             source < 0 ? "" : call->signature->parameters[source].name, length);
}

/** Makes room for the arguments. `self` may be NULL. */
static inline int zhitm_begin_arguments_(zhit_call *call, zhitm_object_ *self) {
    size_t count = (size_t)call->signature->count;
    call->arguments = (zhitm_argument_ *)zhitm_new_(call, count, sizeof *call->arguments);
    call->parents = (zhitm_object_ **)zhitm_new_(call, count + 1, sizeof(zhitm_object_ *));
    if (!call->arguments || !call->parents) {
        return 0;
    }
    memset(call->arguments, 0, count * sizeof *call->arguments);
    if (self) {
        call->self = self->pointer;
        call->parents[call->parent_count++] = self;
    }
    return 1;
}

static inline int zhitm_take_arguments_(zhit_call *call, zhitm_object_ *self) {
    const zhitm_signature_ *signature = call->signature;
    int is_valid = zhitm_begin_arguments_(call, self) && zhitm_assign_args_(call) && zhitm_assign_kwargs_(call);
    for (int i = 0; is_valid && i < signature->count; i++) {
        const zhitm_parameter_ *parameter = &signature->parameters[i];
        is_valid = call->arguments[i].json ? zhitm_convert_(call, parameter, &call->arguments[i])
                                           : ZHITM_REFUSE_(call, ZHITM_TYPE_ERROR_, "%s is missing", parameter->name);
    }
    for (int i = 0; is_valid && i < signature->count; i++) {
        is_valid = zhitm_check_length_(call, i);
    }
    return is_valid;
}

/* ======== accessors.h ======== */

/* What a method can ask about its call. */

static inline const zhitm_parameter_ *zhitm_parameter_at_(const zhit_call *call, int index) {
    if (index < 0 || index >= call->signature->count) {
        zhitm_abort_(call, "it reads the argument %d, which the signature lacks; the first one has the index 0", index);
    }
    return &call->signature->parameters[index];
}

static inline const zhitm_argument_ *zhitm_argument_at_(const zhit_call *call, int index, zhitm_kind_ kind,
                                                        int is_array) {
    const zhitm_parameter_ *parameter = zhitm_parameter_at_(call, index);
    if (parameter->kind != kind || parameter->is_array != is_array) {
        zhitm_abort_(call, "it reads %s with zhit_%s%s, which contradicts the signature", parameter->name,
                     zhitm_kind_name_(kind), is_array ? "s" : "");
    }
    return &call->arguments[index];
}

static inline int zhit_int(zhit_call *call, int index) {
    return zhitm_argument_at_(call, index, ZHITM_INT_, 0)->as.integer;
}

static inline int64_t zhit_int64(zhit_call *call, int index) {
    return zhitm_argument_at_(call, index, ZHITM_INT64_, 0)->as.integer64;
}

static inline double zhit_double(zhit_call *call, int index) {
    return zhitm_argument_at_(call, index, ZHITM_DOUBLE_, 0)->as.real;
}

static inline int zhit_bool(zhit_call *call, int index) {
    return zhitm_argument_at_(call, index, ZHITM_BOOL_, 0)->as.integer;
}

static inline const char *zhit_text(zhit_call *call, int index) {
    return (const char *)zhitm_argument_at_(call, index, ZHITM_TEXT_, 0)->as.pointer;
}

static inline void *zhit_bytes(zhit_call *call, int index) {
    return zhitm_argument_at_(call, index, ZHITM_BYTES_, 0)->as.pointer;
}

static inline int *zhit_ints(zhit_call *call, int index) {
    return (int *)zhitm_argument_at_(call, index, ZHITM_INT_, 1)->as.pointer;
}

static inline int64_t *zhit_int64s(zhit_call *call, int index) {
    return (int64_t *)zhitm_argument_at_(call, index, ZHITM_INT64_, 1)->as.pointer;
}

static inline double *zhit_doubles(zhit_call *call, int index) {
    return (double *)zhitm_argument_at_(call, index, ZHITM_DOUBLE_, 1)->as.pointer;
}

static inline void *zhit_handle(zhit_call *call, int index) {
    return zhitm_argument_at_(call, index, ZHITM_HANDLE_, 0)->as.pointer;
}

static inline size_t zhit_length(zhit_call *call, int index) {
    const zhitm_parameter_ *parameter = zhitm_parameter_at_(call, index);
    if (!parameter->is_array && parameter->kind != ZHITM_TEXT_ && parameter->kind != ZHITM_BYTES_) {
        zhitm_abort_(call, "it calls zhit_length for %s, but only arrays, text and bytes have one", parameter->name);
    }
    return call->arguments[index].length;
}

static inline void *zhit_self(zhit_call *call) {
    if (!call->signature->owner) {
        zhitm_abort_(call, "it calls zhit_self, so its signature must begin with a type and a dot");
    }
    return call->self;
}

static inline void *zhit_state(zhit_call *call) {
    return call->page->state;
}

static inline zhit_hit *zhit_hit_of(zhit_call *call) {
    return call->hit;
}

static inline void *zhit_alloc(zhit_call *call, size_t size) {
    void *memory = zhitm_new_(call, size, 1);
    return memory ? memset(memory, 0, size) : NULL;
}

/* ======== results.h ======== */

/* Collects the results of a method. */

/** Returns the line, to which the caller must add one value. */
static inline zhitm_buffer_ *zhitm_begin_result_(zhit_call *call) {
    if (call->result_count++ > 0) {
        zhitm_add_plain_(&call->page->results, ",");
    }
    return &call->page->results;
}

static inline void zhit_return_null(zhit_call *call) {
    zhitm_add_plain_(zhitm_begin_result_(call), "null");
}

static inline void zhit_return_int(zhit_call *call, int value) {
    zhitm_add_integer_(zhitm_begin_result_(call), value);
}

static inline void zhit_return_int64(zhit_call *call, int64_t value) {
    zhitm_add_integer_(zhitm_begin_result_(call), value);
}

static inline void zhit_return_double(zhit_call *call, double value) {
    zhitm_add_double_(zhitm_begin_result_(call), value);
}

static inline void zhit_return_bool(zhit_call *call, int value) {
    zhitm_add_plain_(zhitm_begin_result_(call), value ? "true" : "false");
}

static inline void zhit_return_text(zhit_call *call, const char *text) {
    if (text) {
        zhitm_add_string_(zhitm_begin_result_(call), "", text);
    } else {
        zhit_return_null(call);
    }
}

static inline void zhit_return_list(zhit_call *call) {
    call->is_list = 1;
}

/** Whether the reply can take one more buffer with these items. */
static inline int zhitm_has_room_for_(zhit_call *call, size_t count, size_t size) {
    if (call->part_count == ZHIT_BUFFERS_MAX || count > (ZHIT_MESSAGE_MAX - call->part_bytes) / size) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "its results exceed ZHIT_MESSAGE_MAX or ZHIT_BUFFERS_MAX; use zhit_send. The method has run");
    }
    return !call->error_module;
}

/** Adds a buffer without copying it, and begins its marker. The caller must close the marker. */
static inline void zhitm_add_part_(zhit_call *call, const char *marker, const void *bytes, size_t length) {
    zhitm_part_ *part = (zhitm_part_ *)zhitm_new_(call, 1, sizeof *part);
    if (!part) {
        return;
    }
    part->next = NULL;
    part->bytes = bytes;
    part->length = length;
    *(call->last_part ? &call->last_part->next : &call->parts) = part;
    call->last_part = part;
    call->part_bytes += length;

    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "{\"$\":");
    zhitm_add_string_(line, marker, "");
    zhitm_add_plain_(line, ",\"v\":");
    zhitm_add_digits_(line, call->part_count++, 10);
}

/** Like zhitm_add_part_, for a copy of some items. */
static inline void zhitm_add_copy_(zhit_call *call, const char *marker, const void *items, size_t count, size_t size) {
    void *copy = zhitm_has_room_for_(call, count, size) ? zhitm_new_(call, count, size) : NULL;
    if (copy) {
        zhitm_add_part_(call, marker, count > 0 ? memcpy(copy, items, count * size) : copy, count * size);
    }
}

static inline void zhit_return_bytes(zhit_call *call, const void *bytes, size_t length) {
    zhitm_add_copy_(call, "bytes", bytes, length, 1);
    zhitm_add_plain_(&call->page->results, "}");
}

static inline void zhitm_return_ndarray_(zhit_call *call, zhitm_kind_ kind, const void *items, size_t count) {
    zhitm_buffer_ *line = &call->page->results;
    size_t size = zhitm_item_size_(kind);
    const char dtype[] = {ZHITM_OWN_ORDER_, kind == ZHITM_DOUBLE_ ? 'f' : 'i', (char)('0' + size), 0};
    zhitm_add_copy_(call, "ndarray", items, count, size);
    zhitm_add_plain_(line, ",\"dtype\":");
    zhitm_add_string_(line, dtype, "");
    zhitm_add_plain_(line, ",\"shape\":[");
    zhitm_add_digits_(line, count, 10);
    zhitm_add_plain_(line, "]}");
}

static inline void zhitm_return_array_(zhit_call *call, zhitm_kind_ kind, const void *items, size_t count) {
    if (call->accepts_ndarray) {
        zhitm_return_ndarray_(call, kind, items, count);
        return;
    }
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "[");
    for (size_t i = 0; i < count && line->room == ZHITM_HAS_ROOM_; i++) {
        zhitm_add_plain_(line, i > 0 ? "," : "");
        if (kind == ZHITM_DOUBLE_) {
            zhitm_add_double_(line, ((const double *)items)[i]);
        } else {
            zhitm_add_integer_(line, kind == ZHITM_INT_ ? ((const int *)items)[i] : ((const int64_t *)items)[i]);
        }
    }
    zhitm_add_plain_(line, "]");
}

static inline void zhit_return_ints(zhit_call *call, const int *items, size_t count) {
    zhitm_return_array_(call, ZHITM_INT_, items, count);
}

static inline void zhit_return_int64s(zhit_call *call, const int64_t *items, size_t count) {
    zhitm_return_array_(call, ZHITM_INT64_, items, count);
}

static inline void zhit_return_doubles(zhit_call *call, const double *items, size_t count) {
    zhitm_return_array_(call, ZHITM_DOUBLE_, items, count);
}

/** Returns the number of a new handle, or 0. A failed call also needs one, so that its object is destroyed. */
static inline uint64_t zhitm_new_handle_(zhit_call *call, const zhit_type *type, void *pointer) {
    zhitm_handles_ *all = &call->page->handles;
    zhitm_object_ *object =
        zhitm_reserve_handle_(all) ? zhitm_object_of_(all, type, pointer, call->parents, call->parent_count) : NULL;
    if (!object) {
        zhitm_out_of_memory_(call);
        return 0;
    }
    uint64_t number = __atomic_add_fetch(&call->page->service->last_handle, 1, __ATOMIC_RELAXED);
    zhitm_add_handle_(all, number, object);
    call->first_handle = call->first_handle ? call->first_handle : number;
    return number;
}

static inline void zhitm_check_new_handle_(zhit_call *call) {
    const zhitm_handles_ *all = &call->page->handles;
    if (call->is_last || call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "a job or broadcast cannot return a handle; call it in a page. The method has run");
    } else if (all->count > ZHIT_HANDLES_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "a page holds at most %d handles; release some. The method has run",
                    ZHIT_HANDLES_MAX);
    } else if (all->object_count > ZHIT_OBJECTS_MAX) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "a page keeps at most %d objects alive, including the parents of its handles. The method has run",
                    ZHIT_OBJECTS_MAX);
    }
}

static inline const zhit_type *zhitm_type_named_(zhit_call *call, const char *type) {
    const zhit_type *row = zhitm_find_type_(call->page->service->user.types, type);
    if (!row) {
        zhitm_abort_(call, "it names a handle of the type %s, which the table `types` lacks", type);
    }
    return row;
}

static inline void zhit_return_handle(zhit_call *call, const char *type, void *object) {
    const zhit_type *row = zhitm_type_named_(call, type);
    if (!object) {
        zhit_return_null(call);
        return;
    }
    zhitm_buffer_ *line = zhitm_begin_result_(call);
    zhitm_add_plain_(line, "{\"$\":\"handle\",\"v\":");
    zhitm_add_digits_(line, zhitm_new_handle_(call, row, object), 10);
    zhitm_add_plain_(line, ",\"class\":");
    zhitm_add_string_(line, "native:", row->name);
    zhitm_add_plain_(line, "}");
    zhitm_check_new_handle_(call);
}

static inline void zhit_return_independent(zhit_call *call, const char *type, void *object) {
    size_t parent_count = call->parent_count;
    call->parent_count = 0;
    zhit_return_handle(call, type, object);
    call->parent_count = parent_count;
}

static inline void zhit_forget(zhit_call *call, const char *type, void *object) {
    zhitm_forget_object_(&call->page->handles, zhitm_type_named_(call, type), object);
}

static inline void zhit_forget_handles(zhit_call *call) {
    zhitm_drop_handles_(&call->page->handles, 0, 0);
    call->parent_count = 0;
}

/* ======== streams.h ======== */

/* The stream from the page, and the pieces to it. */

#define ZHITM_PIECE_MAX_ ((size_t)1 << 20) /* larger ones are split, because a page may hold a whole piece */
#define ZHITM_PERIOD_MS_ 100
#define ZHITM_PERIOD_PIECES_ 100 /* so many pieces of a period leave at once, each with a system call */

static inline ssize_t zhit_receive(zhit_call *call, void *bytes, size_t size) {
    if (!call->signature->has_stream) {
        zhitm_abort_(call, "it calls zhit_receive, so its signature needs a stream");
    }
    if (size == 0) { /* the result 0 would look like the end */
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "it calls zhit_receive with the size 0");
        call->is_cut = 1;
    }
    return call->is_cut ? -1 : zhitm_read_(call, bytes, size);
}

/** Sends what zhit_write has collected, unless many pieces have just left. */
static inline void zhitm_flush_(zhit_call *call) {
    int64_t now = zhit_milliseconds_();
    if (now - call->period_start >= ZHITM_PERIOD_MS_) {
        call->period_start = now;
        call->period_pieces = 0;
    }
    if (call->period_pieces == ZHITM_PERIOD_PIECES_) {
        return;
    }
    call->period_pieces++;
    if (!zhit_cancelled(call->hit) && zhit_may_write_(call->hit) && call->hit->out_length > 0) {
        zhit_send_frame_(call->hit, 'D');
    }
}

static inline void zhitm_send_pieces_(zhit_call *call, const char *bytes, size_t length) {
    for (size_t done = 0, count; done < length && zhit_may_write_(call->hit); done += count) {
        char line[32];
        count = zhit_min_(length - done, ZHITM_PIECE_MAX_);
        zhit_write(call->hit, line, (size_t)snprintf(line, sizeof line, "{\"piece\":%lu}\n", (unsigned long)count));
        zhit_write(call->hit, bytes + done, count);
    }
    zhitm_flush_(call);
}

static inline void zhitm_collect_piece_(zhit_call *call, const void *bytes, size_t length) {
    zhitm_buffer_ *collected = &call->page->collected;
    call->has_collected = 1;
    zhitm_add_(collected, bytes, length);
    if (collected->room == ZHITM_TOO_LONG_) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "it sends more than ZHIT_MESSAGE_MAX, so the page must take its pieces one by one");
    } else if (collected->room == ZHITM_NO_MEMORY_) {
        zhitm_out_of_memory_(call);
    }
}

static inline int zhit_send(zhit_call *call, const void *bytes, size_t length) {
    if (call->error_module) {
        return -1;
    }
    if (call->accepts_pieces) {
        zhitm_send_pieces_(call, (const char *)bytes, length);
    } else {
        zhitm_collect_piece_(call, bytes, length);
        zhitm_flush_(call); /* nothing waits, but this notices a page that has cancelled or disconnected */
    }
    return !call->error_module && zhit_may_write_(call->hit) ? 0 : -1;
}

/* ======== reply.h ======== */

/* Writes the results or the error of a call. */

#define ZHITM_VALUE_START_ "{\"value\":["

static inline void zhitm_write_(zhit_call *call, const void *bytes, size_t length) {
    if (call->page->is_broadcast) {
        zhitm_add_(&call->page->reply, bytes, length);
    } else {
        zhit_write(call->hit, bytes, length);
    }
}

static inline void zhitm_return_collected_(zhit_call *call) {
    const zhitm_buffer_ *collected = &call->page->collected;
    if (call->has_collected && zhitm_has_room_for_(call, collected->length, 1)) {
        zhitm_add_part_(call, "bytes", collected->bytes, collected->length);
        zhitm_add_plain_(&call->page->results, "}");
    }
}

/** Completes the line behind the results. */
static inline void zhitm_end_results_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->results;
    zhitm_return_collected_(call);
    call->is_list |= call->result_count > 1;
    if (call->is_list) {
        zhitm_add_plain_(line, "]");
    } else if (call->result_count == 0) {
        zhitm_add_plain_(line, "null");
    }
    for (const zhitm_part_ *part = call->parts; part; part = part->next) {
        zhitm_add_plain_(line, part == call->parts ? ",\"buffers\":[" : ",");
        zhitm_add_digits_(line, part->length, 10);
    }
    zhitm_add_plain_(line, call->parts ? "]}\n" : "}\n");
    if (line->room == ZHITM_TOO_LONG_) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "its results are longer than ZHIT_LINE_MAX; return bytes, or use zhit_send. The method has run");
    } else if (line->room == ZHITM_NO_MEMORY_) {
        zhitm_out_of_memory_(call);
    }
}

static inline void zhitm_write_results_(zhit_call *call) {
    zhitm_write_(call, ZHITM_VALUE_START_, strlen(ZHITM_VALUE_START_) - (call->is_list ? 0 : 1));
    zhitm_write_(call, call->page->results.bytes, call->page->results.length);
    for (const zhitm_part_ *part = call->parts; part; part = part->next) {
        zhitm_write_(call, part->bytes, part->length);
    }
}

/** The error has no base class, because Python would then raise that one and lose the name. */
static inline void zhitm_write_error_(zhit_call *call) {
    zhitm_buffer_ *line = &call->page->results;
    zhitm_clear_buffer_(line);
    zhitm_add_plain_(line, "{\"error\":{\"classes\":[");
    zhitm_add_string_(line, call->error_module, call->page->error_name);
    zhitm_add_plain_(line, "],\"message\":");
    zhitm_add_string_(line, "", call->page->error_message);
    zhitm_add_plain_(line, ",\"traceback\":\"\"}}\n");
    if (line->room == ZHITM_HAS_ROOM_) {
        zhitm_write_(call, line->bytes, line->length);
    } else {
        zhit_fail(call->hit, 1, call->page->error_message);
    }
}

static inline void zhitm_reply_(zhit_call *call) {
    if (!call->error_module) {
        zhitm_end_results_(call);
    }
    if (call->error_module) {
        zhitm_write_error_(call);
    } else {
        zhitm_write_results_(call);
    }
}

/* ======== page.h ======== */

/* The life of a page, and of each of its requests. */

/** Returns NULL without memory. */
static inline zhitm_page_ *zhitm_new_page_(const zhitm_context_ *context) {
    zhitm_page_ *page = (zhitm_page_ *)calloc(1, sizeof *page);
    if (page) {
        page->service = context->service;
        page->context = context->own;
        page->state = context->own;
        page->line.most = ZHIT_LINE_MAX + 1; /* with its line feed */
        page->results.most = ZHIT_LINE_MAX - strlen(ZHITM_VALUE_START_);
        page->collected.most = ZHIT_MESSAGE_MAX;
        page->reply.most = ZHIT_LINE_MAX + ZHIT_MESSAGE_MAX;
    }
    return page;
}

static inline void zhitm_open_page_(zhitm_page_ *page) {
    if (!page->is_open && page->service->user.open) {
        page->state = page->service->user.open(page->context);
    }
    page->is_open = 1;
}

static inline void zhitm_close_page_(zhitm_page_ *page) {
    zhitm_drop_handles_(&page->handles, 0, 1);
    if (page->is_open && page->service->user.close) {
        page->service->user.close(page->state);
    }
    page->is_open = 0;
}

static inline void zhitm_free_page_(zhitm_page_ *page) {
    zhitm_close_page_(page);
    zhitm_free_arena_(&page->arena);
    free(page->handles.handles);
    free(page->line.bytes);
    free(page->results.bytes);
    free(page->collected.bytes);
    free(page->reply.bytes);
    free(page);
}

/* It holds nothing that a longjmp could leak. */
static inline void zhit_run(zhit_call *call) {
    call->has_returned = 0;
    call->signature->method->run(call);
    call->has_returned = 1;
}

static inline void zhitm_run_around_(zhit_call *call) {
    if (call->page->service->user.around && !call->page->is_broadcast) {
        call->page->service->user.around(call);
    } else {
        zhit_run(call);
    }
    if (!call->has_returned) {
        zhit_raise(call, "Aborted", "%s has not returned", call->signature->method->signature);
    }
}

static inline void zhitm_run_guarded_(zhit_call *call) {
#ifdef ZHITM_CATCHES_
    try {
        zhitm_run_around_(call);
    } catch (const std::exception &exception) {
        zhit_raise(call, "CppException", "%s", exception.what());
    } catch (...) {
        if (!std::current_exception()) { /* pthread_exit unwinds the stack, and must go on */
            throw;
        }
        zhit_raise(call, "CppException", "an exception that is no std::exception");
    }
#else
    zhitm_run_around_(call);
#endif
}

static inline const zhitm_table_ *zhitm_table_of_(const zhitm_page_ *page) {
    return page->is_broadcast ? &page->service->broadcasts : &page->service->methods;
}

/** Sets the signature of the call, and the object that has the method, if there is one. */
static inline int zhitm_choose_method_(zhit_call *call, zhitm_object_ **self) {
    zhitm_name_ name;
    if (!zhitm_begins_(call->request[ZHITM_KEY_METHOD_], '"')) {
        return zhitm_invalid_request_(call, "`method` must be text");
    }
    zhitm_read_name_(call->request[ZHITM_KEY_METHOD_], name);
    const char *object = call->request[ZHITM_KEY_OBJECT_];
    if (object && !(*self = zhitm_find_object_(call, object))) {
        return ZHITM_REFUSE_(call, ZHITM_VALUE_ERROR_,
                             "cannot call %s: its handle is released or belongs to another page", name);
    }
    const zhit_type *owner = *self ? (*self)->type : NULL;
    call->signature = zhitm_find_method_(zhitm_table_of_(call->page), owner, name);
    if (!call->signature) {
        const char *table = call->page->is_broadcast ? "the table `broadcasts`" : "the server";
        return ZHITM_REFUSE_(call, "AttributeError", "cannot call %s: %s has no such method", name,
                             owner ? owner->name : table);
    }
    const zhitm_table_ *methods = zhitm_table_of_(call->page);
    zhit_name_method_(call->hit, owner ? owner->name : NULL, name, (size_t)(call->signature - methods->signatures),
                      methods->count);
    return 1;
}

static inline void zhitm_do_call_(zhit_call *call) {
    zhitm_object_ *self = NULL;
    if (!call->page->is_open && !call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "cannot run the request: the page has closed its instance");
        return;
    }
    if (!zhitm_choose_method_(call, &self) || !zhitm_take_arguments_(call, self)) {
        return;
    }
    if (!call->has_stream_marker) {
        if (!zhitm_read_end_(call)) {
            return;
        }
        call->ahead = call->stream_bytes;
    }
    zhitm_read_accept_(call);
    zhitm_run_guarded_(call);
}

/** The reply never asks for `close`, so that the state and the handles of a session outlive its pages. */
static inline void zhitm_do_open_(zhit_call *call) {
    const char *kwargs = call->request[ZHITM_KEY_KWARGS_];
    if (zhitm_first_(call->request[ZHITM_KEY_ARGS_]) || (kwargs && (*kwargs != '{' || zhitm_first_(kwargs)))) {
        zhitm_fail_(call, ZHITM_TYPE_ERROR_,
                    "cannot open the page: a server in C takes no arguments here; pass them to a method");
    } else {
        zhitm_open_page_(call->page);
    }
}

static inline void zhitm_do_list_(zhit_call *call) {
    const zhitm_table_ *table = zhitm_table_of_(call->page);
    zhit_return_list(call);
    for (size_t i = 0; i < table->count; i++) {
        zhit_return_text(call, table->signatures[i].method->signature);
    }
}

/** Runs a request that is no call. */
static inline void zhitm_do_other_(zhit_call *call, const char *action) {
    if (strcmp(action, "list") == 0) {
        zhitm_do_list_(call);
    } else if (call->page->is_broadcast) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "cannot do %s in a broadcast: write call or list", action);
    } else if (strcmp(action, "open") == 0) {
        zhitm_do_open_(call);
    } else if (strcmp(action, "close") == 0) {
        zhitm_close_page_(call->page);
    } else {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_, "cannot do %s: write open, call, list or close", action);
    }
}

/** Ignores unknown numbers, because the server may have forgotten their handles. */
static inline int zhitm_release_(zhit_call *call) {
    for (const char *item = zhitm_first_(call->request[ZHITM_KEY_RELEASE_]); item; item = zhitm_next_(item)) {
        uint64_t number;
        if (!zhitm_read_natural_(item, &number)) {
            return zhitm_invalid_request_(call, "`release` must have the numbers of handles");
        }
        zhitm_handle_ *handle = zhitm_find_handle_(&call->page->handles, number);
        if (handle) {
            zhitm_drop_handle_(&call->page->handles, handle, 1);
        }
    }
    return 1;
}

static inline void zhitm_do_request_(zhit_call *call) {
    zhitm_name_ action = "call";
    if (!zhitm_read_keys_(call) || !zhitm_release_(call) || !zhitm_read_buffers_(call)) {
        return;
    }
    if (call->request[ZHITM_KEY_DO_]) {
        zhitm_read_name_(call->request[ZHITM_KEY_DO_], action);
    }
    if (call->request[ZHITM_KEY_PICKLE_]) {
        zhitm_fail_(call, ZHITM_VALUE_ERROR_,
                    "cannot use pickle: the server is written in C; remove pickle=True from the Pool");
    } else if (strcmp(action, "call") == 0) {
        call->is_last = zhitm_begins_(call->request[ZHITM_KEY_LAST_], 't');
        zhitm_do_call_(call);
    } else if (zhitm_read_end_(call)) {
        zhitm_do_other_(call, action);
    }
}

/** Answers one request. That of a broadcast is already in the page's `line`. */
static inline void zhitm_answer_(zhitm_page_ *page, zhit_hit *hit) {
    zhit_call call;
    memset(&call, 0, sizeof call);
    call.page = page;
    call.hit = hit;
    call.has_more = !page->is_broadcast;
    zhitm_do_request_(&call);
    zhitm_reply_(&call);
    if (call.error_module) {
        zhit_name_error_(hit, page->error_name);
    }
    if (call.first_handle && (call.error_module || !zhit_may_write_(hit))) { /* the page never learns of these */
        zhitm_drop_handles_(&page->handles, call.first_handle, 1);
    }
    if (call.is_last) {
        zhitm_close_page_(page);
    }
    zhitm_clear_arena_(&page->arena);
    zhitm_clear_buffer_(&page->line);
    zhitm_clear_buffer_(&page->results);
    zhitm_clear_buffer_(&page->collected);
}

/* ======== broadcasts.h ======== */

/* Answers a broadcast. Its messages are in Base64, unless the request is plain JSON, such as {"method":"count"}. */

#define ZHITM_BASE64_ "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/"

/** Returns 0 if the text is invalid. */
static inline int zhitm_decode_base64_(zhitm_buffer_ *to, const char *text, size_t length) {
    static const char digits[] = ZHITM_BASE64_;
    uint32_t bits = 0;
    int count = 0;
    const char *at = text;
    for (const char *digit; *at && (digit = strchr(digits, *at)); at++) {
        bits = (bits & 0xff) << 6 | (uint32_t)(digit - digits);
        count += 6;
        if (count >= 8) {
            count -= 8;
            unsigned char byte = (unsigned char)(bits >> count);
            zhitm_add_(to, &byte, 1);
        }
    }
    return at + strspn(at, "=\r\n") == text + length;
}

static inline void zhitm_write_base64_(zhit_hit *hit, const char *bytes, size_t length) {
    for (size_t done = 0; done < length; done += 3) {
        char group[3] = {0};
        char digits[] = "====";
        size_t count = zhit_min_(length - done, sizeof group);
        memcpy(group, bytes + done, count);
        uint64_t bits = zhit_get_number_(group, 3);
        for (size_t i = 0; i <= count; i++) {
            digits[i] = ZHITM_BASE64_[bits >> (18 - 6 * i) & 63];
        }
        zhit_write(hit, digits, 4);
    }
}

/** Puts the message into `line`. Returns why it cannot, or NULL. */
static inline const char *zhitm_decode_broadcast_(zhitm_buffer_ *line, const char *text, size_t length) {
    if (*text == '{') {
        zhitm_add_(line, text, length);
        zhitm_add_plain_(line, memchr(text, '\n', length) ? "" : "\n");
    } else if (!zhitm_decode_base64_(line, text, length)) {
        return "cannot read the broadcast: write a call, such as {\"method\":\"count\"}";
    }
    return line->room == ZHITM_HAS_ROOM_ ? NULL : "cannot read the broadcast: it exceeds ZHIT_LINE_MAX, or the memory";
}

static inline void zhitm_answer_broadcast_(zhitm_page_ *page, zhit_hit *hit, const char *text, size_t length) {
    const char *problem = zhitm_decode_broadcast_(&page->line, text, length);
    if (problem) {
        zhit_fail(hit, 2, problem);
        return;
    }
    page->is_broadcast = 1;
    zhitm_answer_(page, hit);
    if (page->reply.room != ZHITM_HAS_ROOM_) {
        zhit_fail(hit, 1, "cannot answer the broadcast: the server is out of memory");
        return;
    }
    char process[24];
    zhit_write(hit, process, (size_t)snprintf(process, sizeof process, "%ld ", zhit_process_()));
    if (*text == '{') {
        zhit_write(hit, page->reply.bytes, page->reply.length);
    } else {
        zhitm_write_base64_(hit, page->reply.bytes, page->reply.length);
    }
}

/* ======== serve.h ======== */

/* The functions of the zhit_server that serves the methods. */

static inline void *zhitm_on_open_(void *context) {
    zhitm_page_ *page = zhitm_new_page_((const zhitm_context_ *)context);
    if (page) {
        zhitm_open_page_(page);
    }
    return page;
}

static inline void zhitm_on_call_(void *page, zhit_hit *hit) {
    if (page) {
        zhitm_answer_((zhitm_page_ *)page, hit);
    } else {
        zhit_fail(hit, 1, "cannot serve the page: the server is out of memory");
    }
}

static inline void zhitm_on_close_(void *page) {
    if (page) {
        zhitm_free_page_((zhitm_page_ *)page);
    }
}

static inline void zhitm_on_broadcast_(void *context, zhit_hit *hit) {
    size_t length;
    const char *text = zhit_read_all(hit, &length);
    if (!text) {
        return;
    }
    zhitm_page_ *page = zhitm_new_page_((const zhitm_context_ *)context);
    if (!page) {
        zhit_fail(hit, 1, "cannot answer the broadcast: the server is out of memory");
        return;
    }
    zhitm_answer_broadcast_(page, hit, text, length);
    zhitm_free_page_(page);
}

static inline int zhitm_on_setup_(void *context, void **thread_context) {
    const zhitm_context_ *shared = (const zhitm_context_ *)context;
    zhitm_context_ *thread = (zhitm_context_ *)malloc(sizeof *thread);
    if (!thread) {
        return ENOMEM;
    }
    *thread = *shared;
    int code = shared->service->user.setup ? shared->service->user.setup(shared->own, &thread->own) : 0;
    if (code == 0) {
        *thread_context = thread;
    } else {
        free(thread);
    }
    return code;
}

static inline void zhitm_on_teardown_(void *thread_context) {
    zhitm_context_ *thread = (zhitm_context_ *)thread_context;
    if (thread->service->user.teardown) {
        thread->service->user.teardown(thread->own);
    }
    free(thread);
}

/** On failure, it prints the reason and returns 0. Free the arena in either case. */
static inline int zhitm_init_service_(zhitm_service_ *service, const zhit_methods *server) {
    const zhit_methods *user = &service->user;
    memset(service, 0, sizeof *service);
    zhit_copy_fields_(&service->user, sizeof service->user, server);
    service->context.service = service;
    service->context.own = user->context;
    /* Other processes of the pool count from other numbers. All stay below 2^53, which each language can hold. */
    service->last_handle = ((uint64_t)zhit_process_() & 0xfffff) << 32;
    if (!user->methods) {
        fputs("cannot serve: the zhit_methods has no table `methods`; set it, and set `size` to sizeof(zhit_methods)\n",
              stderr);
        return 0;
    }
    return zhitm_check_types_(user->types) &&
           zhitm_parse_table_(&service->methods, user->methods, user->types, &service->arena) &&
           zhitm_parse_table_(&service->broadcasts, user->broadcasts, user->types, &service->arena) &&
           zhitm_check_broadcasts_(&service->broadcasts);
}

static inline int zhitm_serve_(zhitm_service_ *service, const char *address) {
    zhit_server server;
    memset(&server, 0, sizeof server);
    server.size = sizeof server;
    server.context = &service->context;
    server.open = zhitm_on_open_;
    server.call = zhitm_on_call_;
    server.close = zhitm_on_close_;
    server.broadcast = zhitm_on_broadcast_;
    if (service->user.setup || service->user.teardown) {
        server.setup = zhitm_on_setup_;
        server.teardown = zhitm_on_teardown_;
    }
    server.exit_after_lost_ms = service->user.exit_after_lost_ms;
    return zhit_serve(&server, address);
}

static inline int zhit_serve_methods(const zhit_methods *server, const char *address) {
    zhitm_service_ service;
    int code = zhitm_init_service_(&service, server) ? zhitm_serve_(&service, address) : 1;
    zhitm_free_arena_(&service.arena);
    return code;
}

#endif /* ZHIT_METHODS_H */
