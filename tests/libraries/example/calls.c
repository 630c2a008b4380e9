/* Calls the server of examples/glpk, and prints the results: calls SOCKET CASE */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "rglp.h"

static const char *address;

static rglp *open_hit(void) {
    rglp *hit = rglp_open(address, "test");
    if (!hit) abort();
    return hit;
}

static rglp_prob read_bakery(rglp *hit) {
    rglp_prob problem = rglp_create_prob(hit);
    rglp_read_lp(hit, problem, "bakery.lp");
    return problem;
}

static void print_error(rglp *hit) {
    const zhit_answer *error = rglp_error(hit);
    if (error) printf("error %u: %.*s\n", (unsigned)error->code, (int)strcspn(error->text, "\n"), error->text);
    rglp_clear_error(hit);
}

static void relative_path(rglp *hit) { puts(rglp_get_col_name(hit, read_bakery(hit), 1)); }

static void two_names(rglp *hit) {
    rglp_prob problem = read_bakery(hit);
    const char *first = rglp_get_col_name(hit, problem, 1);
    const char *second = rglp_get_col_name(hit, problem, 2);
    printf("%s %s\n", first, second);
}

static void foreign_handle(rglp *hit) {
    rglp *other = open_hit();
    rglp_prob foreign = rglp_create_prob(other);
    rglp_add_cols(other, foreign, 7);
    rglp_add_cols(hit, rglp_create_prob(hit), 3);
    printf("%d\n", rglp_get_num_cols(hit, foreign));
    rglp_close(other);
}

static void deleted_handle(rglp *hit) {
    rglp_prob deleted = rglp_create_prob(hit);
    rglp_delete_prob(hit, deleted);
    rglp_create_prob(hit);
    rglp_get_num_cols(hit, deleted);
}

static void invalid_argument(rglp *hit) {
    rglp *other = open_hit();
    rglp_prob kept = read_bakery(other), freed = read_bakery(hit);
    rglp_get_col_name(hit, freed, 99);
    print_error(hit);
    rglp_get_num_cols(hit, freed);
    print_error(hit);
    printf("%d %d\n", rglp_get_num_cols(hit, read_bakery(hit)), rglp_get_num_cols(other, kept));
    rglp_close(other);
}

static void short_arrays(rglp *hit) {
    int rows[2];
    double values[2];
    rglp_get_mat_col(hit, read_bakery(hit), 1, 1, rows, values);
}

/* Sends 4 MB, and reads the last column back. */
static void large_matrix(rglp *hit) {
    enum { SIDE = 500, COUNT = SIDE * SIDE };
    static int rows[1 + COUNT], columns[1 + COUNT];
    static double values[1 + COUNT];
    for (int i = 0; i < COUNT; i++) {
        rows[1 + i] = 1 + i % SIDE;
        columns[1 + i] = 1 + i / SIDE;
        values[1 + i] = 1 + i;
    }
    rglp_prob problem = rglp_create_prob(hit);
    rglp_add_rows(hit, problem, SIDE);
    rglp_add_cols(hit, problem, SIDE);
    rglp_load_matrix(hit, problem, COUNT, rows, columns, values);
    int count = rglp_get_mat_col(hit, problem, SIDE, SIDE, rows, values), equal = 0;
    for (int i = 1; i <= count; i++) equal += values[i] == COUNT - SIDE + rows[i];
    printf("%d\n", equal);
}

int main(int count, char **words) {
    static const struct {
        const char *name;
        void (*run)(rglp *hit);
    } cases[] = {
        {"relative_path", relative_path},       {"two_names", two_names},           {"foreign_handle", foreign_handle},
        {"invalid_argument", invalid_argument}, {"deleted_handle", deleted_handle}, {"short_arrays", short_arrays},
        {"large_matrix", large_matrix},
    };
    if (count != 3) return 2;
    address = words[1];
    rglp *hit = open_hit();
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++)
        if (!strcmp(words[2], cases[i].name)) cases[i].run(hit);
    print_error(hit);
    rglp_close(hit);
    return 0;
}
