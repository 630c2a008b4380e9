/* Methods with records, lists and maps, and with objects that own each other. */

static void return_copy(zhit_call *c, int tree) {
    int numbers = zhit_field(c, tree, "numbers"), branches = zhit_field(c, tree, "branches");
    zhit_begin_list(c);
    zhit_return_floats(c, zhit_floats(c, numbers), zhit_length(c, numbers));
    zhit_begin_map(c);
    for (size_t i = 0; i < zhit_length(c, branches); i++) {
        zhit_return_key(c, zhit_name(c, zhit_item(c, branches, i)));
        return_copy(c, zhit_item(c, branches, i));
    }
    zhit_end_map(c);
    zhit_end_list(c);
}

static void copy_tree(zhit_call *c) { return_copy(c, 0); }

static void copy_rows(zhit_call *c) {
    for (size_t i = 0; i < zhit_length(c, 0); i++) {
        zhit_return_int16s(c, zhit_int16s(c, zhit_item(c, 0, i)), 2);
        zhit_return_text(c, zhit_text(c, zhit_item(c, 1, i)));
    }
    zhit_return_uint8s(c, zhit_uint8s(c, 2), zhit_length(c, 2));
}

/* A cell reads the cell that it needs when it is destroyed, so the sanitizer notices a wrong order. */
struct cell {
    struct cell *needed, *inner;
};

static void free_cell(void *object) {
    struct cell *cell = object;
    if (cell->inner) free_cell(cell->inner);
    if (cell->needed) (void)*(struct cell *volatile *)&cell->needed->needed;
    free(cell);
}

static void new_cell(zhit_call *c) {
    struct cell *cell = calloc(1, sizeof *cell);
    if (zhit_length(c, 0) > 0) cell->needed = zhit_handle(c, zhit_item(c, 0, 0));
    zhit_return_handle(c, "Cell", cell);
}

static void inner_cell(zhit_call *c) {
    struct cell *cell = zhit_self(c);
    if (!cell->inner) cell->inner = calloc(1, sizeof *cell);
    zhit_return_borrowed(c, "Inner", cell->inner);
}

static void need_cell(zhit_call *c) {
    if (zhit_keep(c, 0) == 0) ((struct cell *)zhit_self(c))->needed = zhit_handle(c, 0);
}

static void eat_cell(zhit_call *c) {
    if (zhit_take(c, 0) == 0) free_cell(zhit_handle(c, 0));
}

static void end_cell(zhit_call *c) {
    zhit_forget_with_children(c, "Cell", zhit_self(c));
    free_cell(zhit_self(c));
}

static const char *const shape_records[] = {"Tree(float[]? numbers, map<Tree>? branches)", "Pair(text? a, text? b)", SAMPLE_RECORD, NULL};
static const zhit_type shape_types[] = {{"Cell", free_cell}, {"Inner", free_cell}, {"Leaf", free_cell}};
static const zhit_method shape_methods[] = {
    {"tree(Tree tree)", copy_tree},
    {"rows(int16[2] pairs[n], text? names[n], uint8[]? pixels, bool[]? flags)", copy_rows},
    {"cell(Cell[]? parents)", new_cell},
    {"Cell.inner()", inner_cell},
    {"Cell.need(Cell? other)", need_cell},
    {"Inner.need(Cell other)", need_cell},
    {"Cell.eat(Cell other)", eat_cell},
    {"Cell.end()", end_cell}};
