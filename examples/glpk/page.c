/* A CGI page that plans a day of a bakery. The visitor says how many hours the oven runs: page.cgi?hours=10 */
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "rglp.h"

#define OVEN_ROW 1 /* in bakery.lp */
#define ROWS_MAX 100

static void write_product(FILE *page, rglp *hit, rglp_prob problem, int column) {
    int rows[1 + ROWS_MAX];
    double amounts[1 + ROWS_MAX];
    const char *name = rglp_get_col_name(hit, problem, column);
    fprintf(page, "%g trays of %s\n", rglp_get_col_prim(hit, problem, column), name);
    int count = rglp_get_mat_col(hit, problem, column, ROWS_MAX, rows, amounts);
    for (int i = 1; i <= count; i++) fprintf(page, "  %s per tray: %g\n", rglp_get_row_name(hit, problem, rows[i]), amounts[i]);
}

static void write_plan(FILE *page, rglp *hit, int hours) {
    rglp_prob problem = rglp_create_prob(hit);
    rglp_read_lp(hit, problem, "bakery.lp");
    rglp_set_row_bnds(hit, problem, OVEN_ROW, GLP_UP, 0, hours);
    if (rglp_simplex(hit, problem) != 0 || rglp_get_status(hit, problem) != GLP_OPT) {
        fprintf(page, "There is no plan for %d hours.\n", hours);
        return;
    }
    fprintf(page, "Profit: %g\n", rglp_get_obj_val(hit, problem));
    int products = rglp_get_num_cols(hit, problem);
    for (int column = 1; column <= products; column++) write_product(page, hit, problem, column);
}

static void respond(int status, const char *text) {
    printf("Status: %d\r\nContent-Type: text/plain\r\n%s\r\n%s", status, status == 503 ? "Retry-After: 1\r\n" : "", text);
}

/* The reason goes to the web server's log. Visitors must not see paths. */
static void respond_with_error(int status, const char *reason) {
    fprintf(stderr, "cannot plan the day: %s\n", reason);
    respond(status, "There is no plan now. Please try again later.\n");
}

static int status_of(const zhit_answer *error) {
    if (error->outcome == ZHIT_BUSY) return 503;
    if (error->outcome == ZHIT_LOST) return 502;
    return error->code == 124 ? 504 : 500;
}

/* Collects the text first, because the status depends on all calls. */
static void respond_with_plan(rglp *hit, int hours) {
    char *text = NULL;
    size_t length = 0;
    FILE *page = open_memstream(&text, &length);
    if (page) write_plan(page, hit, hours);
    const zhit_answer *error = rglp_error(hit);
    if (!page || fclose(page) != 0) respond_with_error(500, "out of memory");
    else if (error) respond_with_error(status_of(error), error->text);
    else respond(200, text);
    free(text);
}

int main(void) {
    const char *query = getenv("QUERY_STRING");
    int hours = 0;
    char rest;
    if (!query || sscanf(query, "hours=%4d%c", &hours, &rest) != 1) {
        respond(400, "Say how many hours the oven runs: ?hours=10\n");
        return 0;
    }
    rglp *hit = rglp_open("glpk.sock", "/plan");
    if (!hit) {
        respond_with_error(503, strerror(errno));
        return 0;
    }
    respond_with_plan(hit, hours);
    rglp_close(hit);
    return 0;
}
