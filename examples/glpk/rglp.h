/* Remote GLPK: functions of <glpk.h> that run in server.c. Each rglp_NAME is glp_NAME, with the Hit as its first argument.

   After an error, all calls do nothing, and return 0 or "". So a page checks rglp_error once, before it uses the results. */
#ifndef RGLP_H
#define RGLP_H

#include <glpk.h> /* only for constants such as GLP_UP; pages do not link GLPK */
#include <stdint.h>

#include "zhit.h"

/* One Hit, for one thread of the web server. */
typedef struct rglp rglp;

/* The handle of a problem. It is valid only in the Hit that has created it. */
typedef uint64_t rglp_prob;

/* Connects to the listener. `label` names the page in logs. Returns NULL and sets errno on failure. */
rglp *rglp_open(const char *address, const char *label);

/* Ends the Hit, and frees its problems and names. */
void rglp_close(rglp *hit);

/* Returns the first error, with `outcome`, `code` and `text`, or NULL if there was none. */
const zhit_answer *rglp_error(const rglp *hit);

/* Lets calls run again after an error. */
void rglp_clear_error(rglp *hit);

rglp_prob rglp_create_prob(rglp *hit);
void rglp_delete_prob(rglp *hit, rglp_prob problem);

/* `path` may be relative to the page's working directory. The server must see the same file, and have permission to read it. */
void rglp_read_lp(rglp *hit, rglp_prob problem, const char *path);

int rglp_add_rows(rglp *hit, rglp_prob problem, int count);
int rglp_add_cols(rglp *hit, rglp_prob problem, int count);
void rglp_set_row_bnds(rglp *hit, rglp_prob problem, int row, int type, double lower, double upper);

/* Reads the elements 1 to `count` of each array, as GLPK does. */
void rglp_load_matrix(rglp *hit, rglp_prob problem, int count, const int rows[], const int columns[], const double values[]);

int rglp_simplex(rglp *hit, rglp_prob problem);
int rglp_get_status(rglp *hit, rglp_prob problem);
double rglp_get_obj_val(rglp *hit, rglp_prob problem);
int rglp_get_num_cols(rglp *hit, rglp_prob problem);
double rglp_get_col_prim(rglp *hit, rglp_prob problem, int column);

/* Names are valid until rglp_close. A row or column without a name has "". */
const char *rglp_get_row_name(rglp *hit, rglp_prob problem, int row);
const char *rglp_get_col_name(rglp *hit, rglp_prob problem, int column);

/* Writes the elements 1 to N of both arrays, and returns N. It is an error if N is more than `count_max`. */
int rglp_get_mat_col(rglp *hit, rglp_prob problem, int column, int count_max, int rows[], double values[]);

#endif
