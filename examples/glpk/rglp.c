/* The page's side of the calls: each function packs its arguments, asks the server, and unpacks the reply. */
#include "rglp.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "calls.h"

/* A copy of a name that the page may still use. */
struct name {
    struct name *next;
    char text[];
};

struct rglp {
    zhit_client *client;
    struct name *names;
    zhit_answer error; /* ZHIT_ANSWERED: none */
    char error_text[1000];
};

/* `tail` points into the last reply, so it is valid only until the next call. */
struct reply {
    union result result;
    const char *tail;
    size_t tail_length;
};

rglp *rglp_open(const char *address, const char *label) {
    rglp *hit = calloc(1, sizeof *hit);
    if (!hit) return NULL;
    zhit_options options = {.size = sizeof options, .label = label};
    hit->client = zhit_connect_with(address, &options);
    if (hit->client) return hit;
    free(hit);
    return NULL;
}

void rglp_close(rglp *hit) {
    zhit_close(hit->client);
    while (hit->names) {
        struct name *name = hit->names;
        hit->names = name->next;
        free(name);
    }
    free(hit);
}

const zhit_answer *rglp_error(const rglp *hit) { return hit->error.outcome == ZHIT_ANSWERED ? NULL : &hit->error; }

void rglp_clear_error(rglp *hit) { hit->error.outcome = ZHIT_ANSWERED; }

/* The text of an error also points into the last reply, so this copies it. */
static void keep_error(rglp *hit, zhit_answer error) {
    if (rglp_error(hit)) return;
    snprintf(hit->error_text, sizeof hit->error_text, "%s", error.text);
    hit->error = error;
    hit->error.text = hit->error_text;
    hit->error.length = strlen(hit->error_text);
}

static void fail(rglp *hit, enum failure code, const char *action, const char *cause) {
    char text[sizeof hit->error_text];
    snprintf(text, sizeof text, "cannot %s: %s", action, cause);
    keep_error(hit, (zhit_answer){.outcome = ZHIT_FAILED, .code = code, .text = text});
}

/* Sends a request, which begins with a `struct call`. After an error, the result is 0 and the tail is empty. */
static struct reply exchange(rglp *hit, const struct call *request) {
    struct reply reply = {.tail = ""};
    if (rglp_error(hit)) return reply;
    zhit_answer answer = zhit_ask(hit->client, request, sizeof *request + (size_t)request->tail_length);
    if (answer.outcome != ZHIT_ANSWERED) {
        keep_error(hit, answer);
    } else if (answer.length < sizeof reply.result) {
        fail(hit, INVALID_CALL, "read the reply", "it is too short; does this pool run server.c?");
    } else {
        memcpy(&reply.result, answer.text, sizeof reply.result);
        reply.tail = answer.text + sizeof reply.result;
        reply.tail_length = answer.length - sizeof reply.result;
    }
    return reply;
}

static struct reply ask(rglp *hit, enum function function, rglp_prob problem, int number) {
    return exchange(hit, &(struct call){.function = function, .problem = problem, .number = number});
}

/* Returns a request with zeros as its tail, or NULL after an error. The caller frees it. */
static struct call *new_request(rglp *hit, struct call head) {
    if (head.tail_length > TAIL_MAX) {
        fail(hit, INVALID_CALL, "send the call", "its data is longer than TAIL_MAX in calls.h");
        return NULL;
    }
    struct call *request = calloc(1, sizeof head + (size_t)head.tail_length);
    if (request) *request = head;
    else fail(hit, NO_RESOURCES, "send the call", "out of memory");
    return request;
}

/* Trap 1: the server has another working directory, so the page's side makes the path absolute. */
void rglp_read_lp(rglp *hit, rglp_prob problem, const char *path) {
    char *absolute = realpath(path, NULL);
    if (!absolute) {
        char action[sizeof hit->error_text / 2];
        const char *cause = strerror(errno);
        snprintf(action, sizeof action, "read %s", path);
        fail(hit, INVALID_CALL, action, cause);
        return;
    }
    size_t length = strlen(absolute);
    struct call *request = new_request(hit, (struct call){.function = READ_LP, .problem = problem, .tail_length = length});
    if (request) {
        memcpy(request + 1, absolute, length);
        exchange(hit, request);
    }
    free(request);
    free(absolute);
}

/* Trap 2: GLPK's names stay valid during later calls, but zhit_ask frees the last reply. So this returns a copy. */
static const char *keep_name(rglp *hit, struct reply reply) {
    struct name *name = calloc(1, sizeof *name + reply.tail_length + 1);
    if (!name) {
        fail(hit, NO_RESOURCES, "copy a name", "out of memory");
        return "";
    }
    memcpy(name->text, reply.tail, reply.tail_length);
    name->next = hit->names;
    hit->names = name;
    return name->text;
}

/* A large buffer: one request for the whole matrix, instead of one for each element. */
void rglp_load_matrix(rglp *hit, rglp_prob problem, int count, const int rows[], const int columns[], const double values[]) {
    size_t elements = count > 0 ? (size_t)count : 0;
    uint64_t tail_length = (uint64_t)(elements + 1) * (sizeof *values + sizeof *rows + sizeof *columns);
    struct call head = {.function = LOAD_MATRIX, .problem = problem, .number = count, .tail_length = tail_length};
    struct call *request = new_request(hit, head);
    if (!request) return;
    double *sent_values = (double *)(request + 1);
    int *sent_rows = (int *)(sent_values + elements + 1);
    int *sent_columns = sent_rows + elements + 1;
    for (size_t i = 1; i <= elements; i++) {
        sent_values[i] = values[i];
        sent_rows[i] = rows[i];
        sent_columns[i] = columns[i];
    }
    exchange(hit, request);
    free(request);
}

/* Out-parameters: their content follows the result. */
int rglp_get_mat_col(rglp *hit, rglp_prob problem, int column, int count_max, int rows[], double values[]) {
    struct reply reply = ask(hit, GET_MAT_COL, problem, column);
    size_t count = reply.tail_length / (sizeof *rows + sizeof *values);
    if ((int64_t)count > count_max) {
        fail(hit, INVALID_CALL, "return the column", "it has more than count_max elements");
        return 0;
    }
    memcpy(rows + 1, reply.tail, count * sizeof *rows);
    memcpy(values + 1, reply.tail + count * sizeof *rows, count * sizeof *values);
    return (int)count;
}

void rglp_set_row_bnds(rglp *hit, rglp_prob problem, int row, int type, double lower, double upper) {
    struct call call = {.function = SET_ROW_BNDS, .problem = problem, .number = row, .type = type, .lower = lower, .upper = upper};
    exchange(hit, &call);
}

rglp_prob rglp_create_prob(rglp *hit) { return ask(hit, CREATE_PROB, 0, 0).result.problem; }
void rglp_delete_prob(rglp *hit, rglp_prob problem) { ask(hit, DELETE_PROB, problem, 0); }
int rglp_add_rows(rglp *hit, rglp_prob problem, int count) { return ask(hit, ADD_ROWS, problem, count).result.number; }
int rglp_add_cols(rglp *hit, rglp_prob problem, int count) { return ask(hit, ADD_COLS, problem, count).result.number; }
int rglp_simplex(rglp *hit, rglp_prob problem) { return ask(hit, SIMPLEX, problem, 0).result.number; }
int rglp_get_status(rglp *hit, rglp_prob problem) { return ask(hit, GET_STATUS, problem, 0).result.number; }
double rglp_get_obj_val(rglp *hit, rglp_prob problem) { return ask(hit, GET_OBJ_VAL, problem, 0).result.value; }
int rglp_get_num_cols(rglp *hit, rglp_prob problem) { return ask(hit, GET_NUM_COLS, problem, 0).result.number; }
double rglp_get_col_prim(rglp *hit, rglp_prob problem, int column) { return ask(hit, GET_COL_PRIM, problem, column).result.value; }
const char *rglp_get_row_name(rglp *hit, rglp_prob problem, int row) { return keep_name(hit, ask(hit, GET_ROW_NAME, problem, row)); }
const char *rglp_get_col_name(rglp *hit, rglp_prob problem, int column) { return keep_name(hit, ask(hit, GET_COL_NAME, problem, column)); }
