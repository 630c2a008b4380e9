/* Serves GLPK, the GNU Linear Programming Kit. All calls for a problem must run on the thread that has created it. */
#include "zhit_methods.h"
#include <glpk.h>
#include <setjmp.h>

#define ITERATIONS_PER_CHECK 10000 /* of the solver, before the server checks whether the page still waits */
#define MODEL_MAX (64L << 20)      /* bytes of the temporary file */

static _Thread_local char output[1000]; /* what GLPK has printed during this call */
static _Thread_local jmp_buf on_error;

static void create(zhit_call *c) { zhit_return_handle(c, "Problem", glp_create_prob()); }
static void destroy(void *lp) { glp_delete_prob(lp); }
static void add_rows(zhit_call *c) { zhit_return_int(c, glp_add_rows(zhit_self(c), zhit_int(c, 0))); }
static void add_cols(zhit_call *c) { zhit_return_int(c, glp_add_cols(zhit_self(c), zhit_int(c, 0))); }
static void get_num_cols(zhit_call *c) { zhit_return_int(c, glp_get_num_cols(zhit_self(c))); }
static void get_col_prim(zhit_call *c) { zhit_return_double(c, glp_get_col_prim(zhit_self(c), zhit_int(c, 0))); }
static void return_name(zhit_call *c, const char *name) { zhit_return_text(c, name ? name : ""); }
static void get_row_name(zhit_call *c) { return_name(c, glp_get_row_name(zhit_self(c), zhit_int(c, 0))); }
static void get_col_name(zhit_call *c) { return_name(c, glp_get_col_name(zhit_self(c), zhit_int(c, 0))); }

static void set_row_bnds(zhit_call *c) {
    glp_set_row_bnds(zhit_self(c), zhit_int(c, 0), zhit_int(c, 1), zhit_double(c, 2), zhit_double(c, 3));
}

static void load_matrix(zhit_call *c) { /* GLPK ignores item 0 of each array */
    glp_load_matrix(zhit_self(c), (int)zhit_length(c, 0) - 1, zhit_ints(c, 0), zhit_ints(c, 1), zhit_doubles(c, 2));
}

static void get_mat_col(zhit_call *c) { /* out-parameters become results */
    size_t count = (size_t)glp_get_mat_col(zhit_self(c), zhit_int(c, 0), NULL, NULL);
    int *rows = zhit_alloc(c, (count + 1) * sizeof *rows);
    double *values = zhit_alloc(c, (count + 1) * sizeof *values);
    if (!rows || !values) return;
    glp_get_mat_col(zhit_self(c), zhit_int(c, 0), rows, values);
    zhit_return_ints(c, rows + 1, count);
    zhit_return_doubles(c, values + 1, count);
}

static void read_lp(zhit_call *c) { /* GLPK reads only files, so the stream goes into a temporary one */
    FILE *file = tmpfile();
    char piece[16384], path[32];
    ssize_t count = 1;
    while (file && ftell(file) <= MODEL_MAX && (count = zhit_receive(c, piece, sizeof piece)) > 0)
        fwrite(piece, 1, (size_t)count, file);
    if (file) snprintf(path, sizeof path, "/dev/fd/%d", fileno(file));
    if (count != 0 || fflush(file) || ferror(file)) zhit_raise(c, "StorageError", "cannot store the model (limit: %ld bytes)", MODEL_MAX);
    else if (glp_read_lp(zhit_self(c), NULL, path)) zhit_raise(c, "GlpkError", "cannot read the model: %s", output);
    if (file) fclose(file);
}

static void simplex(zhit_call *c) { /* a long call, which stops if the page no longer waits */
    glp_smcp options;
    glp_init_smcp(&options);
    options.it_lim = ITERATIONS_PER_CHECK;
    int code = glp_simplex(zhit_self(c), &options);
    while (code == GLP_EITLIM && !zhit_cancelled(zhit_hit_of(c))) code = glp_simplex(zhit_self(c), &options);
    if (code) zhit_raise(c, "GlpkError", "cannot solve the problem: glp_simplex has returned %d", code);
    zhit_return_int(c, glp_get_status(zhit_self(c)));
    zhit_return_double(c, glp_get_obj_val(zhit_self(c)));
}

static int keep_output(void *unused, const char *text) {
    strncat(output, text, sizeof output - strlen(output) - 1);
    return (void)unused, 1; /* GLPK does not print it */
}

static void jump_back(void *target) { longjmp(*(jmp_buf *)target, 1); }

/* After an invalid argument, GLPK calls abort(). Its manual allows one way out: jump back, and free all it has on this thread. */
static void around(zhit_call *c) {
    output[0] = '\0';
    glp_term_hook(keep_output, NULL);
    glp_error_hook(jump_back, &on_error);
    if (setjmp(on_error) == 0) {
        zhit_run(c);
        return;
    }
    glp_free_env();
    zhit_forget_handles(c);
    zhit_raise(c, "GlpkError", "GLPK has refused the call, and deleted all problems of this page: %s", output);
}

static void free_glpk(void *unused) { (void)unused, glp_free_env(); }

static const zhit_type types[] = {{"Problem", destroy}, {0}};
static const zhit_method methods[] = {
    {"create()", create},
    {"Problem.read_lp(stream model)", read_lp},
    {"Problem.add_rows(int count)", add_rows},
    {"Problem.add_cols(int count)", add_cols},
    {"Problem.set_row_bnds(int row, int type, double lower, double upper)", set_row_bnds},
    {"Problem.load_matrix(int rows[n], int columns[n], double values[n])", load_matrix},
    {"Problem.simplex()", simplex},
    {"Problem.get_num_cols()", get_num_cols},
    {"Problem.get_row_name(int row)", get_row_name},
    {"Problem.get_col_name(int column)", get_col_name},
    {"Problem.get_col_prim(int column)", get_col_prim},
    {"Problem.get_mat_col(int column)", get_mat_col},
    {0}};

int main(void) {
    if (!glp_config("TLS")) {
        fputs("cannot serve: this GLPK shares its memory between threads; build it with --enable-reentrant\n", stderr);
        return 1;
    }
    zhit_methods server = {.size = sizeof server, .methods = methods, .types = types, .around = around, .close = free_glpk};
    return zhit_serve_methods(&server, NULL);
}
