/* Serves GLPK, the GNU Linear Programming Kit. GLPK keeps its memory for each thread, so all calls for a problem must run on the thread
   that has created it. README.md says how to build and start this server. */
#include <glpk.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/random.h>

#include "calls.h"
#include "zhit.h"

#define PROBLEMS_MAX 16            /* of one Hit at a time */
#define ITERATIONS_PER_CHECK 10000 /* of the solver, before the server checks whether the page still waits */

struct problem {
    uint64_t handle;
    glp_prob *lp; /* NULL: this entry is free */
};

/* The state of one Hit. */
struct state {
    struct problem problems[PROBLEMS_MAX];
    char output[1000]; /* what GLPK has printed during this call */
    jmp_buf on_error;
};

__attribute__((format(printf, 3, 4))) static void fail(zhit_hit *hit, enum failure code, const char *format, ...) {
    char text[2000];
    va_list values;
    va_start(values, format);
    vsnprintf(text, sizeof text, format, values);
    va_end(values);
    zhit_fail(hit, code, text);
}

/* ---- Handles ---- */

/* Trap 3: if each Hit counted its handles from 1, the handle of another Hit would name a problem here, too. A counter for the whole
   process is not enough, because a pool has several servers. So handles are random. */
static void create_problem(struct state *state, zhit_hit *hit) {
    for (int i = 0; i < PROBLEMS_MAX; i++) {
        struct problem *problem = &state->problems[i];
        if (problem->lp) continue;
        if (getentropy(&problem->handle, sizeof problem->handle) != 0) {
            fail(hit, NO_RESOURCES, "cannot create a problem: the system has no random numbers");
            return;
        }
        problem->lp = glp_create_prob();
        zhit_write(hit, &(union result){.problem = problem->handle}, sizeof(union result));
        return;
    }
    fail(hit, NO_RESOURCES, "cannot create a problem: this Hit already has %d (PROBLEMS_MAX); delete one", PROBLEMS_MAX);
}

static struct problem *find_problem(struct state *state, uint64_t handle) {
    for (int i = 0; i < PROBLEMS_MAX; i++)
        if (state->problems[i].lp && state->problems[i].handle == handle) return &state->problems[i];
    return NULL;
}

/* ---- Replies ---- */

static void reply_number(zhit_hit *hit, int number) {
    union result result = {0};
    result.number = number;
    zhit_write(hit, &result, sizeof result);
}

static void reply_value(zhit_hit *hit, double value) { zhit_write(hit, &(union result){.value = value}, sizeof(union result)); }

static void reply_text(zhit_hit *hit, const char *text) {
    reply_number(hit, 0);
    if (text) zhit_write(hit, text, strlen(text));
}

/* ---- Calls that need more than one line ---- */

/* Trap 1: this server has the working directory of the worker. A relative path would name another file than the page means. */
static void read_lp(const struct state *state, zhit_hit *hit, glp_prob *lp, const char *path) {
    if (path[0] != '/') fail(hit, INVALID_CALL, "cannot read %s: the path is relative; send an absolute path", path);
    else if (glp_read_lp(lp, NULL, path) != 0) fail(hit, GLPK_ERROR, "cannot read %s: %s", path, state->output);
    else reply_number(hit, 0);
}

/* A large buffer. The tail has three arrays, which GLPK counts from 1. The doubles come first, so that all arrays are aligned. */
static void load_matrix(zhit_hit *hit, glp_prob *lp, const struct call *call, const void *tail) {
    uint64_t length = (uint64_t)call->number + 1;
    if (call->number < 0 || call->tail_length != length * (sizeof(double) + 2 * sizeof(int))) {
        fail(hit, INVALID_CALL, "cannot load the matrix: its arrays do not have %d elements", call->number);
        return;
    }
    const double *values = tail;
    const int *rows = (const int *)(values + length);
    glp_load_matrix(lp, call->number, rows, rows + length, values);
    reply_number(hit, 0);
}

/* Out-parameters. The server provides the arrays, and sends their content behind the result. */
static void get_mat_col(zhit_hit *hit, glp_prob *lp, int column) {
    int count = glp_get_mat_col(lp, column, NULL, NULL);
    int *rows = glp_alloc(count + 1, sizeof *rows); /* not malloc: after an error, glp_free_env frees these, too */
    double *values = glp_alloc(count + 1, sizeof *values);
    glp_get_mat_col(lp, column, rows, values);
    reply_number(hit, count);
    zhit_write(hit, rows + 1, (size_t)count * sizeof *rows);
    zhit_write(hit, values + 1, (size_t)count * sizeof *values);
    glp_free(rows);
    glp_free(values);
}

/* A long call. It stops if the page has ended or its deadline has passed. */
static void simplex(zhit_hit *hit, glp_prob *lp) {
    glp_smcp options;
    glp_init_smcp(&options);
    options.it_lim = ITERATIONS_PER_CHECK;
    int code = glp_simplex(lp, &options);
    while (code == GLP_EITLIM && !zhit_cancelled(hit)) code = glp_simplex(lp, &options);
    reply_number(hit, code);
}

static void dispatch(struct state *state, zhit_hit *hit, const struct call *call, const char *tail) {
    if (call->function == CREATE_PROB) {
        create_problem(state, hit);
        return;
    }
    struct problem *problem = find_problem(state, call->problem);
    if (!problem) {
        fail(hit, UNKNOWN_HANDLE, "cannot use the problem: it was deleted, or belongs to another Hit");
        return;
    }
    glp_prob *lp = problem->lp;
    switch (call->function) {
    case DELETE_PROB:
        glp_delete_prob(lp);
        problem->lp = NULL;
        reply_number(hit, 0);
        break;
    case SET_ROW_BNDS:
        glp_set_row_bnds(lp, call->number, call->type, call->lower, call->upper);
        reply_number(hit, 0);
        break;
    case READ_LP: read_lp(state, hit, lp, tail); break;
    case ADD_ROWS: reply_number(hit, glp_add_rows(lp, call->number)); break;
    case ADD_COLS: reply_number(hit, glp_add_cols(lp, call->number)); break;
    case LOAD_MATRIX: load_matrix(hit, lp, call, tail); break;
    case SIMPLEX: simplex(hit, lp); break;
    case GET_STATUS: reply_number(hit, glp_get_status(lp)); break;
    case GET_OBJ_VAL: reply_value(hit, glp_get_obj_val(lp)); break;
    case GET_NUM_COLS: reply_number(hit, glp_get_num_cols(lp)); break;
    case GET_ROW_NAME: reply_text(hit, glp_get_row_name(lp, call->number)); break;
    case GET_COL_NAME: reply_text(hit, glp_get_col_name(lp, call->number)); break;
    case GET_COL_PRIM: reply_value(hit, glp_get_col_prim(lp, call->number)); break;
    case GET_MAT_COL: get_mat_col(hit, lp, call->number); break;
    default: fail(hit, INVALID_CALL, "cannot call function %d: this server does not have it", call->function);
    }
}

/* ---- Errors of GLPK ---- */

static int keep_output(void *argument, const char *text) {
    struct state *state = argument;
    strncat(state->output, text, sizeof state->output - strlen(state->output) - 1);
    return 1; /* GLPK does not print it */
}

static void jump_back(void *argument) { longjmp(((struct state *)argument)->on_error, 1); }

/* If an argument is invalid, GLPK calls abort(), which would end the pages of all visitors. Its manual allows only one way out: jump
   back, and free all that GLPK has on this thread. */
static void dispatch_safely(struct state *state, zhit_hit *hit, const struct call *call, const char *tail) {
    state->output[0] = '\0';
    glp_term_hook(keep_output, state);
    glp_error_hook(jump_back, state);
    if (setjmp(state->on_error) == 0) {
        dispatch(state, hit, call, tail);
        return;
    }
    glp_free_env();
    memset(state->problems, 0, sizeof state->problems);
    fail(hit, GLPK_ERROR, "GLPK has refused the call, and deleted all problems of this Hit: %s", state->output);
}

/* ---- The three functions for zhit.h ---- */

static void *open_hit(void *context) {
    (void)context;
    return calloc(1, sizeof(struct state));
}

static bool read_exactly(zhit_hit *hit, void *bytes, size_t size) {
    for (size_t done = 0; done < size;) {
        ssize_t count = zhit_read(hit, (char *)bytes + done, size - done);
        if (count <= 0) return false;
        done += (size_t)count;
    }
    return true;
}

/* GLPK runs only after the request has arrived to its end. */
static void answer(void *state, zhit_hit *hit) {
    struct call call;
    if (!read_exactly(hit, &call, sizeof call)) {
        fail(hit, INVALID_CALL, "cannot read the call: it has less than %zu bytes", sizeof call);
        return;
    }
    if (call.tail_length > TAIL_MAX) {
        fail(hit, INVALID_CALL, "cannot read the call: its data has more than %zu bytes (TAIL_MAX)", (size_t)TAIL_MAX);
        return;
    }
    size_t length = (size_t)call.tail_length;
    char *tail = calloc(length + 1, 1); /* with a 0 byte at its end, for texts */
    char more;
    if (!state || !tail) fail(hit, NO_RESOURCES, "cannot read the call: out of memory");
    else if (read_exactly(hit, tail, length) && zhit_read(hit, &more, 1) == 0) dispatch_safely(state, hit, &call, tail);
    else fail(hit, INVALID_CALL, "cannot read the call: its data does not have %zu bytes", length);
    free(tail);
}

static void close_hit(void *state) {
    glp_free_env(); /* also frees the problems that the page has not deleted */
    free(state);
}

int main(void) {
    if (!glp_config("TLS")) {
        fputs("cannot serve: this GLPK shares its memory between threads; build it with --enable-reentrant\n", stderr);
        return 1;
    }
    zhit_server server = {.size = sizeof server, .open = open_hit, .call = answer, .close = close_hit};
    return zhit_serve(&server, NULL);
}
