/** Presents a `columns` marker as a list of maps. Callers never see this class, only a copy or records. */
private static final class Columns extends AbstractList<Object> {
    private final int rows;
    private final Map<String, Column> byName = new LinkedHashMap<>();

    Columns(Decoder decoder, Map<?, ?> marker, int depth) throws ProtocolException {
        long count = expect(Long.class, marker.get("rows"), "the number of rows");
        List<?> columns = expect(List.class, marker.get("v"), "the list of columns");
        if (count < 0 || count > Integer.MAX_VALUE || columns.isEmpty()) {
            throw invalid("it has " + count + " rows in " + columns.size() + " columns");
        } else if (count > 0 && depth + 2 > DEPTH) {
            throw invalid("its value is nested more than " + DEPTH + " deep (DEPTH)");
        }
        rows = (int) count;
        for (Object json : columns) {
            var column = new Column(decoder, expect(Map.class, json, "a column"), rows, depth);
            if (byName.put(column.name, column) != null) {
                throw invalid("two columns have the name " + column.name);
            }
        }
    }

    @Override
    public Object get(int row) {
        Map<String, Object> fields = new LinkedHashMap<>();
        for (Column column : byName.values()) {
            fields.put(column.name, column.get(row));
        }
        return fields;
    }

    @Override
    public int size() {
        return rows;
    }
}

/** One field's values for all rows. The constructor validates them all. */
private static final class Column {
    private final String name;
    private Object[] values; // Null for numbers and booleans, which stay in their cells.
    private ByteBuffer cells;
    private boolean isBool;
    private boolean isDouble;
    private byte[] nulls; // May be null.

    Column(Decoder decoder, Map<?, ?> json, int rows, int depth) throws ProtocolException {
        name = expect(String.class, json.get("name"), "the name of a column");
        if (json.containsKey("values")) {
            if (json.containsKey("type") || json.containsKey("cells") || json.containsKey("nulls")) {
                throw invalid("the column " + name + " has both values and cells");
            }
            values = decoder.list(json.get("values"), depth + 1).toArray();
            requireRows(values.length == rows);
            return;
        }
        String type = expect(String.class, json.get("type"), "the type of a column");
        byte[] bytes = decoder.buffer(json.get("cells"));
        nulls = json.containsKey("nulls") ? decoder.buffer(json.get("nulls")) : null;
        requireRows(nulls == null || nulls.length == rows);
        isBool = type.equals("bool");
        isDouble = type.equals("double");
        if (type.equals("text")) {
            readTexts(bytes, rows);
        } else if (isBool || isDouble || type.equals("int64")) {
            requireRows(bytes.length == (isBool ? rows : (long) rows * Long.BYTES));
            cells = ByteBuffer.wrap(bytes).order(ByteOrder.LITTLE_ENDIAN);
        } else {
            throw invalid("the column " + name + " has the unknown type " + type);
        }
    }

    Object get(int row) {
        if (nulls != null && nulls[row] != 0) {
            return null;
        } else if (values != null) {
            return values[row];
        } else if (isBool) {
            return cells.get(row) != 0;
        } else if (isDouble) {
            return cells.getDouble(row * Double.BYTES);
        }
        return cells.getLong(row * Long.BYTES);
    }

    private void readTexts(byte[] bytes, int rows) throws ProtocolException {
        requireRows(rows <= bytes.length);
        String all = new String(bytes, StandardCharsets.UTF_8);
        if (all.indexOf(Decoder.REPLACEMENT) >= 0 && !Arrays.equals(all.getBytes(StandardCharsets.UTF_8), bytes)) {
            throw invalid("the column " + name + " has invalid UTF-8");
        }
        values = new Object[rows];
        int start = 0;
        for (int row = 0; row < rows; row++) {
            int end = all.indexOf(0, start);
            requireRows(end >= 0);
            values[row] = all.substring(start, end);
            start = end + 1;
        }
        requireRows(start == all.length());
    }

    private void requireRows(boolean matches) throws ProtocolException {
        if (!matches) {
            throw invalid("the size of the column " + name + " does not match the number of rows");
        }
    }
}
