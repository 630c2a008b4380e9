/* The requests and replies between rglp.c and server.c. Both must run on machines with the same byte order. */
#ifndef CALLS_H
#define CALLS_H

#include <stdint.h>

/* The most bytes that may follow a `struct call`: a matrix with about eight million elements. */
#define TAIL_MAX ((uint64_t)128 << 20)

/* Each name stands for the function of GLPK with this name. */
enum function {
    CREATE_PROB,
    DELETE_PROB,
    READ_LP,
    ADD_ROWS,
    ADD_COLS,
    SET_ROW_BNDS,
    LOAD_MATRIX,
    SIMPLEX,
    GET_STATUS,
    GET_OBJ_VAL,
    GET_NUM_COLS,
    GET_ROW_NAME,
    GET_COL_NAME,
    GET_COL_PRIM,
    GET_MAT_COL
};

/* A request is this head, and then `tail_length` bytes: a text, or arrays. Unused fields are 0. */
struct call {
    uint64_t problem; /* a handle, never a pointer */
    uint64_t tail_length;
    int32_t function;
    int32_t number; /* the number of a row or column, or a count */
    int32_t type;
    int32_t padding;
    double lower, upper;
};

/* A reply is the function's result, and then its text or its out-parameters. */
union result {
    uint64_t problem;
    int32_t number;
    double value;
};

/* The codes of failed requests. */
enum failure { INVALID_CALL = 2, UNKNOWN_HANDLE = 3, GLPK_ERROR = 4, NO_RESOURCES = 5 };

#endif
