/* The methods that the conversations in conversations/methods call. The tables are at the end. */
#ifndef SAMPLE_H
#define SAMPLE_H

#include "zhit_methods.h"

#include <setjmp.h>

#include "../c/body.h"

enum {
    NAME_SIZE = 32,
    LOG_SIZE = 256,
    PIECE_SIZE = 50000
};

typedef struct page {
    int count;
    char destroyed[LOG_SIZE]; /* the names of its destroyed objects, each with a space behind it */
    jmp_buf *escape;
} page;

/** A Thing, or a Part of one. */
typedef struct object {
    page *owner;
    struct object *thing; /* of a part */
    char name[NAME_SIZE];
} object;

static int objects_alive;
static int whole_streams;

static page *page_of(zhit_call *c) {
    return (page *)zhit_state(c);
}

static void *open_page(void *context) {
    (void)context;
    return calloc(1, sizeof(page));
}

/* Values */

static void nothing(zhit_call *c) {
    (void)c;
}

static void echo_int(zhit_call *c) {
    zhit_return_int(c, zhit_int(c, 0));
}

static void echo_int64(zhit_call *c) {
    zhit_return_int64(c, zhit_int64(c, 0));
}

static void echo_double(zhit_call *c) {
    zhit_return_double(c, zhit_double(c, 0));
}

static void echo_bool(zhit_call *c) {
    zhit_return_bool(c, zhit_bool(c, 0));
}

static void echo_text(zhit_call *c) {
    zhit_return_text(c, zhit_text(c, 0));
}

static void echo_bytes(zhit_call *c) {
    zhit_return_bytes(c, zhit_bytes(c, 0), zhit_length(c, 0));
}

static void echo_ints(zhit_call *c) {
    zhit_return_ints(c, zhit_ints(c, 0), zhit_length(c, 0));
}

static void echo_int64s(zhit_call *c) {
    zhit_return_int64s(c, zhit_int64s(c, 0), zhit_length(c, 0));
}

static void echo_doubles(zhit_call *c) {
    zhit_return_doubles(c, zhit_doubles(c, 0), zhit_length(c, 0));
}

static void as_text(zhit_call *c) {
    char *text = (char *)zhit_alloc(c, zhit_length(c, 0) + 1);
    if (text) {
        memcpy(text, zhit_bytes(c, 0), zhit_length(c, 0));
        zhit_return_text(c, text);
    }
}

static void nulls(zhit_call *c) {
    zhit_return_null(c);
    zhit_return_text(c, NULL);
    zhit_return_handle(c, "Thing", NULL);
}

static void subtract(zhit_call *c) {
    zhit_return_int64(c, (int64_t)zhit_int(c, 0) - zhit_int(c, 1));
}

static void divide(zhit_call *c) {
    int64_t dividend = zhit_int(c, 0);
    int64_t divisor = zhit_int(c, 1);
    if (divisor == 0) {
        zhit_raise(c, "DivisionByZero", "cannot divide %d by 0", zhit_int(c, 0));
        return;
    }
    zhit_return_int64(c, dividend / divisor);
    zhit_return_int64(c, dividend % divisor);
}

static void range(zhit_call *c) {
    zhit_return_list(c);
    for (int i = 0; i < zhit_int(c, 0); i++) {
        zhit_return_int(c, i);
    }
}

static void dot(zhit_call *c) {
    double sum = 0;
    for (size_t i = 0; i < zhit_length(c, 0); i++) {
        sum += zhit_doubles(c, 0)[i] * zhit_doubles(c, 1)[i];
    }
    zhit_return_double(c, sum);
}

static void volume(zhit_call *c) {
    const double *sides = zhit_doubles(c, 0);
    zhit_return_double(c, sides[0] * sides[1] * sides[2]);
}

static void total(zhit_call *c) {
    int64_t sum = 0;
    for (int i = 0; i < zhit_int(c, 0); i++) {
        sum += zhit_ints(c, 1)[i];
    }
    zhit_return_int64(c, sum);
}

static void count_calls(zhit_call *c) {
    zhit_return_int(c, ++page_of(c)->count);
}

/* Handles */

static void return_object(zhit_call *c, object *thing, const char *name) {
    object *made = (object *)calloc(1, sizeof *made);
    if (made) {
        made->owner = page_of(c);
        made->thing = thing;
        snprintf(made->name, sizeof made->name, "%s", name);
        __atomic_add_fetch(&objects_alive, 1, __ATOMIC_SEQ_CST);
    }
    zhit_return_handle(c, thing ? "Part" : "Thing", made);
}

static void destroy(void *pointer) {
    object *old = (object *)pointer;
    size_t length = strlen(old->owner->destroyed);
    if (length + NAME_SIZE < LOG_SIZE) {
        snprintf(old->owner->destroyed + length, NAME_SIZE + 1, "%s ", old->name);
    }
    __atomic_sub_fetch(&objects_alive, 1, __ATOMIC_SEQ_CST);
    free(old);
}

static void make(zhit_call *c) {
    return_object(c, NULL, zhit_text(c, 0));
}

static void make_many(zhit_call *c) {
    zhit_return_list(c);
    for (int i = 0; i < zhit_int(c, 0); i++) {
        return_object(c, NULL, "many");
    }
}

static void make_and_fail(zhit_call *c) {
    return_object(c, NULL, "before");
    zhit_raise(c, "Broken", "the first error");
    zhit_raise(c, "Ignored", "the second error");
    return_object(c, NULL, "after");
}

static void thing_name(zhit_call *c) {
    zhit_return_text(c, ((object *)zhit_self(c))->name);
}

static void name_of(zhit_call *c) {
    zhit_return_text(c, ((object *)zhit_handle(c, 0))->name);
}

static void thing_part(zhit_call *c) {
    return_object(c, (object *)zhit_self(c), zhit_text(c, 0));
}

static void part_of(zhit_call *c) {
    return_object(c, (object *)zhit_handle(c, 0), zhit_text(c, 1));
}

static void part_name(zhit_call *c) {
    const object *part = (const object *)zhit_self(c);
    char name[2 * NAME_SIZE];
    snprintf(name, sizeof name, "%s/%s", part->thing->name, part->name);
    zhit_return_text(c, name);
}

static void part_thing(zhit_call *c) {
    zhit_return_handle(c, "Thing", ((object *)zhit_self(c))->thing);
}

static void destroyed(zhit_call *c) {
    zhit_return_text(c, page_of(c)->destroyed);
    page_of(c)->destroyed[0] = 0;
}

static void alive(zhit_call *c) {
    zhit_return_int(c, __atomic_load_n(&objects_alive, __ATOMIC_SEQ_CST));
}

/** Plays a library that frees its objects by itself. So the page must have no other one. */
static void thing_vanish(zhit_call *c) {
    destroy(zhit_self(c));
    zhit_forget_handles(c);
    return_object(c, NULL, "successor");
}

/* Errors */

static void fail(zhit_call *c) {
    zhit_raise(c, zhit_text(c, 0), "%s", zhit_text(c, 1));
}

static void around(zhit_call *c) {
    jmp_buf escape;
    page_of(c)->escape = &escape;
    if (setjmp(escape) == 0) {
        zhit_run(c);
    }
    page_of(c)->escape = NULL;
}

__attribute__((noreturn)) static void jump(zhit_call *c) {
    return_object(c, NULL, "jumper");
    longjmp(*page_of(c)->escape, 1);
}

__attribute__((noreturn)) static void crash(zhit_call *c) {
    (void)c;
    _Exit(3);
}

/* Progress and cancelling */

static void steps(zhit_call *c) {
    for (int done = 1; done <= zhit_int(c, 0); done++) {
        zhit_progress(zhit_hit_of(c), (uint64_t)done, (uint64_t)zhit_int(c, 0), "step");
    }
    zhit_return_int(c, zhit_int(c, 0));
}

static void await_cancel(zhit_call *c) {
    while (!zhit_cancelled(zhit_hit_of(c))) {
#ifdef _WIN32
        Sleep(1);
#else
        poll(NULL, 0, 1);
#endif
    }
}

static void wait_with_progress(zhit_call *c) {
    return_object(c, NULL, "waiter");
    zhit_progress(zhit_hit_of(c), 0, 0, "waiting");
    await_cancel(c);
}

static void wait_with_piece(zhit_call *c) {
    zhit_send(c, "waiting\n", 8);
    await_cancel(c);
}

/* Streams and pieces */

static void digest(zhit_call *c) {
    char piece[PIECE_SIZE];
    body_sum sum = EMPTY_SUM;
    ssize_t length;
    while ((length = zhit_receive(c, piece, sizeof piece)) > 0) {
        add_to_sum(&sum, piece, (size_t)length);
    }
    if (length == 0) {
        __atomic_add_fetch(&whole_streams, 1, __ATOMIC_SEQ_CST);
        snprintf(piece, sizeof piece, "%llu %lu", sum.length, (unsigned long)sum.adler);
        zhit_return_text(c, piece);
    }
}

static void digests(zhit_call *c) {
    zhit_return_int(c, __atomic_load_n(&whole_streams, __ATOMIC_SEQ_CST));
}

static void upper(zhit_call *c) {
    char piece[PIECE_SIZE];
    int64_t sum = 0;
    zhit_send(c, "", 0);
    for (ssize_t length; (length = zhit_receive(c, piece, sizeof piece)) > 0; sum += length) {
        for (ssize_t i = 0; i < length; i++) {
            piece[i] = (char)(piece[i] >= 'a' && piece[i] <= 'z' ? piece[i] - 'a' + 'A' : piece[i]);
        }
        zhit_send(c, piece, (size_t)length);
    }
    zhit_return_int64(c, sum);
}

static void ignore(zhit_call *c) {
    zhit_return_bytes(c, zhit_bytes(c, 0), zhit_length(c, 0));
}

static void pattern(zhit_call *c) {
    char piece[PIECE_SIZE];
    int64_t length = zhit_int64(c, 0);
    zhit_send(c, "", 0);
    for (int64_t done = 0; done < length; done += PIECE_SIZE) {
        size_t size = (size_t)(length - done < PIECE_SIZE ? length - done : (int64_t)PIECE_SIZE);
        write_pattern(piece, (size_t)(done % 251), size);
        if (zhit_send(c, piece, size) < 0) {
            return;
        }
    }
    zhit_return_int64(c, length);
}

static void pattern_and_fail(zhit_call *c) {
    pattern(c);
    zhit_raise(c, "Broken", "after the pieces");
}

/* Records */

static void give_letter_field(zhit_call *c, const void *row, int field) {
    const char *letter = (const char *)row;
    if (field == 0) {
        zhit_return_chars(c, letter, 1);
    } else if (*letter == '?') {
        zhit_return_null(c);
    } else {
        zhit_return_bool(c, *letter == 'a');
    }
}

static void spell(zhit_call *c) {
    zhit_allow_lossy_text(c);
    zhit_return_records(c, "Letter", zhit_bytes(c, 0), zhit_length(c, 0), 1, give_letter_field);
}

static void echo_rights(zhit_call *c) {
    zhit_return_enum(c, "Rights", zhit_enum(c, 0));
}

#define SAMPLE_RECORD "Letter(text text, bool? is_a)"

static const char *const sample_records[] = {SAMPLE_RECORD, NULL};
static const zhit_member sample_rights[] = {{"READ", 1}, {"WRITE", 2}, {NULL, 0}};
static const zhit_enumeration sample_enums[] = {{"Rights", sample_rights, 1}, {NULL, NULL, 0}};
static const zhit_doc sample_docs[] = {{"", "The sample."}, {"Thing.name()", "Its name."}, {NULL, NULL}};
static const zhit_type sample_types[] = {{"Thing", destroy}, {"Part", destroy}, {NULL, NULL}};

static const zhit_method sample_methods[] = {
    {"nothing()", nothing},
    {"echo_int(int value)", echo_int},
    {"echo_int64(int64 value)", echo_int64},
    {"echo_double(double value)", echo_double},
    {"echo_bool(bool value)", echo_bool},
    {"echo_text(text value)", echo_text},
    {"echo_bytes(bytes value)", echo_bytes},
    {"echo_ints(int values[])", echo_ints},
    {"echo_int64s(int64 values[])", echo_int64s},
    {"echo_doubles(double values[])", echo_doubles},
    {"echo_rights(Rights value)", echo_rights},
    {"as_text(bytes value)", as_text},
    {"nulls()", nulls},
    {"subtract(int a, int b)", subtract},
    {"divide(int a, int b)", divide}, /* the quotient and the remainder, or the error DivisionByZero */
    {"range(int count)", range},
    {"dot(double a[n], double b[n])", dot},
    {"volume(double sides[3])", volume},
    {"total(int count, int values[count])", total},
    {"spell(bytes letters)", spell},
    {"count()", count_calls}, /* 1, 2, ... in each page */

    {"make(text name)", make},
    {"make_many(int count)", make_many},
    {"make_and_fail()", make_and_fail},
    {"name_of(Thing thing)", name_of},
    {"part_of(Thing thing, text name)", part_of},
    {"Thing.name()", thing_name},
    {"Thing.part(text name)", thing_part},
    {"Thing.vanish()", thing_vanish},
    {"Part.name()", part_name}, /* such as "thing/part" */
    {"Part.thing()", part_thing},
    {"destroyed()", destroyed}, /* in this page, since the last such call: such as "part thing " */
    {"alive()", alive},         /* the objects of all pages */

    {"fail(text name, text message)", fail},
    {"jump()", jump},
    {"crash()", crash},

    {"steps(int count)", steps},         /* reports each as progress, and returns the count */
    {"wait()", wait_with_progress},      /* reports progress, and waits until it is cancelled */
    {"log_and_wait()", wait_with_piece}, /* the same with a piece */

    {"digest(stream body)", digest}, /* its sum */
    {"digests()", digests},          /* how many whole streams `digest` has read, in all pages */
    {"upper(stream body)", upper},   /* sends it in upper case, and returns its length */
    {"ignore(bytes result, stream body)", ignore},
    {"pattern(int64 length)", pattern}, /* sends it, and returns the length */
    {"pattern_and_fail(int64 length)", pattern_and_fail},
    {NULL, NULL}};

static const zhit_method sample_broadcasts[] = {
    {"alive()", alive}, {"subtract(int a, int b)", subtract}, {"echo_bytes(bytes value)", echo_bytes}, {NULL, NULL}};

static zhit_methods sample_server(void) {
    zhit_methods server;
    memset(&server, 0, sizeof server);
    server.size = sizeof server;
    server.methods = sample_methods;
    server.types = sample_types;
    server.records = sample_records;
    server.enums = sample_enums;
    server.docs = sample_docs;
    server.broadcasts = sample_broadcasts;
    server.around = around;
    server.open = open_page;
    server.close = free;
    return server;
}

#endif
