/*
 * Collects the results for one column of records.h. The first value sets the kind of the column. If a later one does
 * not fit, the column becomes JSON, so the caller always gets the values that the method has returned.
 */

/** The size limit for a text column. Outgrown buffers stay allocated, so beyond this JSON uses less memory. */
#define ZHITM_TEXT_CELLS_MAX_ ((size_t)4 << 20)

static inline void zhitm_add_cell_as_json_(zhitm_buffer_ *line, const zhitm_column_ *column, const char *cell) {
    if (column->kind == ZHITM_TEXT_) {
        zhitm_add_string_(line, "", cell);
    } else if (column->kind == ZHITM_BOOL_) {
        zhitm_add_plain_(line, *cell ? "true" : "false");
    } else if (column->kind == ZHITM_DOUBLE_) {
        zhitm_add_double_(line, *(const double *)(const void *)cell);
    } else {
        zhitm_add_integer_(line, *(const int64_t *)(const void *)cell);
    }
}

/** The size of a cell in bytes. For text, this counts only the terminator. */
static inline size_t zhitm_cell_size_(zhitm_kind_ kind) {
    return kind == ZHITM_TEXT_ || kind == ZHITM_BOOL_ ? 1 : 8;
}

/** Falls back to JSON: writes the cells collected so far to the open list, which also receives all later ones. */
static inline void zhitm_give_up_column_(zhit_call *call) {
    zhitm_column_ *column = &call->column;
    zhitm_buffer_ *line = &call->page->results;
    const char *cell = column->cells;
    column->is_open = 0;
    for (size_t row = 0; row < column->count && !call->error_module; row++) {
        zhitm_add_plain_(line, row > 0 ? "," : "");
        if (!cell || (column->nulls && column->nulls[row])) {
            zhitm_add_plain_(line, "null");
        } else {
            zhitm_add_cell_as_json_(line, column, cell);
        }
        if (cell) {
            cell += zhitm_cell_size_(column->kind) + (column->kind == ZHITM_TEXT_ ? strlen(cell) : 0);
        }
    }
    call->page->levels[call->depth - 1].count = column->count;
}

static inline int zhitm_enlarge_column_(zhit_call *call, zhitm_kind_ kind, size_t size) {
    zhitm_column_ *column = &call->column;
    size_t room = column->cells ? 2 * column->room + size : column->rows * (kind == ZHITM_TEXT_ ? 16 : size) + size;
    char *cells = (char *)zhitm_enlarge_(call, column->cells, column->length, room, 1);
    if (!cells) {
        return 0;
    }
    if (!column->cells) { /* all earlier cells are null */
        column->kind = kind;
        column->length = column->count * zhitm_cell_size_(kind);
        memset(cells, 0, column->length);
    }
    column->cells = cells;
    column->room = room;
    return 1;
}

/** Returns the place of the next cell, or NULL if the value must be JSON. */
static inline char *zhitm_next_cell_(zhit_call *call, zhitm_kind_ kind, size_t size) {
    zhitm_column_ *column = &call->column;
    if (!column->is_open || (column->cells && column->kind != kind) || column->count == column->rows) {
        return NULL;
    }
    if ((!column->cells || size > column->room - column->length) && !zhitm_enlarge_column_(call, kind, size)) {
        return NULL;
    }
    column->count++;
    column->length += size;
    return column->cells + column->length - size;
}

/** This and the next two functions return 0 if the value must be JSON. */
static inline int zhitm_put_cell_(zhit_call *call, zhitm_kind_ kind, const void *value) {
    char *cell = zhitm_next_cell_(call, kind, zhitm_cell_size_(kind));
    return cell && memcpy(cell, value, zhitm_cell_size_(kind));
}

static inline int zhitm_put_text_(zhit_call *call, const char *text, size_t length) {
    int fits = call->column.is_open && call->column.length + length < ZHITM_TEXT_CELLS_MAX_ &&
               zhitm_valid_length_(text, length) == length;
    char *cell = fits ? zhitm_next_cell_(call, ZHITM_TEXT_, length + 1) : NULL;
    if (cell) {
        cell[length] = 0;
    }
    return cell && (length == 0 || memcpy(cell, text, length));
}

static inline int zhitm_put_null_(zhit_call *call) {
    const int64_t zero = 0;
    zhitm_column_ *column = &call->column;
    if (!column->is_open || column->count == column->rows ||
        (!column->nulls && !(column->nulls = (char *)zhit_alloc(call, column->rows)))) {
        return 0;
    }
    column->nulls[column->count] = 1;
    column->count += !column->cells;
    return !column->cells || zhitm_put_cell_(call, column->kind, &zero);
}
