/* Methods with bases, enums, times, tuples, generators and columns, for target.c. */

static void copy_kinds(zhit_call *c) {
    zhit_begin_tuple(c);
    zhit_return_enum(c, "Op", zhit_enum(c, zhit_item(c, 0, 0)));
    zhit_return_chars(c, zhit_bytes(c, zhit_item(c, 0, 1)), zhit_length(c, zhit_item(c, 0, 1)));
    zhit_end_tuple(c);
    zhit_allow_lossy_text(c);
    zhit_return_enum(c, "Mode", zhit_enum(c, 1));
    zhit_return_timedelta(c, zhit_timedelta(c, 2));
    zhit_return_datetime(c, zhit_datetime(c, 3));
    zhit_return_view(c, "int", zhit_ints(c, 4), zhit_length(c, 4));
}

/* Each letter of the page's text chooses a result. */
static void give_letter(zhit_call *c, const void *row, int field) {
    const char *letter = row;
    zhit_allow_lossy_text(c);
    switch (field == 0 ? *letter : *letter | 3) {
    case '0': zhit_return_null(c); break;
    case '1': zhit_return_int64(c, INT64_MIN); break;
    case '2': zhit_return_double(c, 0.1); break;
    case '3': zhit_return_bool(c, 1); break;
    case '4': zhit_return_bytes(c, letter, 1); break;
    case '5': zhit_return_handle(c, "Leaf", calloc(1, sizeof(struct cell))); break;
    case '6': zhit_return_records(c, "Pair", "0101010101010101010101010101010101", 34, 1, give_letter); break;
    case '8': zhit_raise(c, "Eight", "it fails"); break;
    default: zhit_return_chars(c, letter, strnlen(letter, 40));
    }
}

static void letter_rows(zhit_call *c) {
    zhit_return_records(c, "Pair", zhit_bytes(c, 0), zhit_length(c, 0), 1, give_letter);
}

static int next_letter(zhit_call *c, void *state) {
    const char **at = state;
    if (!**at) return 0;
    give_letter(c, (*at)++, 0);
    return 1;
}

static void letters(zhit_call *c) {
    const char **at = zhit_alloc(c, sizeof *at);
    *at = zhit_text(c, 0);
    zhit_return_generator(c, at, next_letter, NULL);
}

static void next_leaf(zhit_call *c) {
    zhit_as_sibling(c);
    give_letter(c, "5", 0);
}

static const zhit_member kind_members[] = {{"read", 1}, {"write", 4}, {0}};
static const zhit_enumeration kind_enums[] = {{"Op", kind_members, 0}, {"Mode", kind_members, 1}, {0}};
static const zhit_base kind_bases[] = {{"Leaf", "Cell", NULL, NULL}, {0}};
static const zhit_method kind_methods[] = {
    {"kinds(tuple<Op, text|bytes> pair = [4, \"\"], Mode mode = read | write, timedelta? span, datetime? time, set<int>? numbers)", copy_kinds},
    {"pairs(text|bytes letters) -> Pair[]", letter_rows},
    {"Cell.letters(text letters)", letters},
    {"Cell.next() -> Leaf", next_leaf}};
