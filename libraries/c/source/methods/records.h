/* Returns a list of records, as objects of JSON or as the marker `columns`. */

typedef struct zhitm_rows_ {
    const zhitm_signature_ *record;
    const char *first;
    size_t count;
    size_t size;
    void (*give)(zhit_call *call, const void *row, int field);
} zhitm_rows_;

static inline void zhitm_return_objects_(zhit_call *call, const zhitm_rows_ *rows) {
    zhit_begin_list(call);
    for (size_t row = 0; row < rows->count && !call->error_module; row++) {
        zhit_begin_map(call);
        for (int field = 0; field < rows->record->count && !call->error_module; field++) {
            zhit_return_key(call, rows->record->parameters[field].name);
            rows->give(call, rows->first + row * rows->size, field);
        }
        zhit_end_map(call);
    }
    zhit_end_list(call);
}

static inline void zhitm_add_column_part_(zhit_call *call, const char *key, const char *bytes, size_t length) {
    if (zhitm_has_room_for_(call, length, 1)) {
        zhitm_add_between_(&call->page->results, ",\"", key, "\":");
        zhitm_add_buffer_(call, bytes, length);
    }
}

static inline void zhitm_return_column_(zhit_call *call, const zhitm_rows_ *rows, int field) {
    zhitm_buffer_ *line = &call->page->results;
    zhitm_column_ *column = &call->column;
    zhitm_begin_level_(call, 0, "{\"name\":");
    zhitm_add_string_(line, rows->record->parameters[field].name, "");
    size_t start = line->length;
    zhitm_add_plain_(line, ",\"values\":[");
    memset(column, 0, sizeof *column);
    column->rows = rows->count;
    column->is_open = !call->error_module;
    for (size_t row = 0; row < rows->count && !call->error_module; row++) {
        rows->give(call, rows->first + row * rows->size, field);
    }
    if (call->error_module) {
        return;
    }
    if (column->is_open && !column->cells) {
        zhitm_give_up_column_(call);
    }
    if ((column->is_open ? column->count : call->page->levels[call->depth - 1].count) != rows->count) {
        zhitm_abort_(call, "it must return one result for the field %s of each row",
                     rows->record->parameters[field].name);
    }
    if (!column->is_open) {
        zhit_end_list(call);
        return;
    }
    column->is_open = 0;
    call->depth--;
    line->length = start;
    zhitm_add_between_(line, ",\"type\":\"", zhitm_kind_name_(column->kind), "\"");
    zhitm_add_column_part_(call, "cells", column->cells, column->length);
    if (column->nulls) {
        zhitm_add_column_part_(call, "nulls", column->nulls, rows->count);
    }
    zhitm_add_plain_(line, "}");
}

static inline void zhit_return_records(zhit_call *call, const char *record, const void *first, size_t count,
                                       size_t size, void (*give)(zhit_call *call, const void *row, int field)) {
    zhitm_rows_ rows = {zhitm_find_method_(&call->page->service->records, NULL, record), (const char *)first, count,
                        size, give};
    if (!rows.record) {
        zhitm_abort_(call, "it returns records of the type %s, which the table `records` lacks", record);
    }
    if (!call->accepts_columns || count < ZHIT_COLUMNS_FROM || rows.record->count == 0 ||
        !zhitm_has_room_for_cells_(call)) {
        zhitm_return_objects_(call, &rows);
        return;
    }
    zhitm_begin_level_(call, 0, "{\"$\":\"columns\",\"rows\":");
    zhitm_add_digits_(&call->page->results, count, 10);
    zhitm_add_plain_(&call->page->results, ",\"v\":[");
    for (int field = 0; field < rows.record->count; field++) {
        zhitm_return_column_(call, &rows, field);
    }
    zhit_end_list(call);
}
