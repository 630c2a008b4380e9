/** Turns the JSON of a reply, with its markers and buffers, into values of Java. */
private static final class Decoder {
    private static final char REPLACEMENT = 0xfffd; // Java decodes invalid UTF-8 to this.
    private static final Map<String, Double> FLOATS =
            Map.of("nan", Double.NaN, "inf", Double.POSITIVE_INFINITY, "-inf", Double.NEGATIVE_INFINITY);

    private final Zhit hit;
    private final List<Bulk> buffers;
    private final List<Reference> references = new ArrayList<>(0);
    private Map<Object, Boolean> keeps = Map.of(); // For each `columns` marker: whether it is only ever converted to records.
    private boolean keepsAll; // For a Codec, which converts every list.

    Decoder(Zhit hit, List<Bulk> buffers) {
        this.hit = hit;
        this.buffers = buffers;
    }

    /** Decodes UTF-8 in which a lone surrogate has three bytes. */
    static String text(byte[] bytes) {
        String plain = new String(bytes, StandardCharsets.UTF_8);
        if (plain.indexOf(REPLACEMENT) < 0) {
            return plain;
        }
        var text = new StringBuilder();
        int start = 0;
        for (int at = 0; at + 2 < bytes.length; at++) {
            if (bytes[at] == (byte) 0xed && (bytes[at + 1] & 0xe0) == 0xa0 && (bytes[at + 2] & 0xc0) == 0x80) {
                text.append(new String(bytes, start, at - start, StandardCharsets.UTF_8));
                text.append((char) (0xd000 | (bytes[at + 1] & 0x3f) << 6 | bytes[at + 2] & 0x3f));
                start = at + 3;
            }
        }
        String rest = new String(bytes, start, bytes.length - start, StandardCharsets.UTF_8);
        return start == 0 ? rest : text.append(rest).toString();
    }

    /** Marks the columns that `type` turns into records, at the top level or in a record's fields, so that no map is built for each row. */
    void keepColumns(Object json, Type type) {
        keepsAll = type == Columns.class;
        if (buffers.isEmpty() || keepsAll) {
            return;
        }
        RecordType record = RecordType.of(Converter.rawClass(type));
        Map<?, ?> object = json instanceof Map ? (Map<?, ?>) json : null;
        if (object != null && "columns".equals(object.get("$"))) {
            keeps = keeps.isEmpty() ? new IdentityHashMap<>(1) : keeps;
            keeps.merge(json, RecordType.ofItems(type) != null, Boolean::logicalAnd);
        } else if (record != null && object != null && !object.containsKey("$")) {
            for (Component component : record.components) {
                keepColumns(object.get(component.findIn(object.keySet())), component.type);
            }
        } else if (record != null && json instanceof List && ((List<?>) json).size() == record.components.length) {
            for (int i = 0; i < record.components.length; i++) {
                keepColumns(((List<?>) json).get(i), record.components[i].type);
            }
        }
    }

    /** Decodes JSON, reusing its lists and maps. Tests for concrete classes, because a failing instanceof is slow for interfaces. */
    Object value(Object json, int depth) throws ProtocolException {
        if (depth > DEPTH) {
            throw invalid("its value is nested more than " + DEPTH + " deep (DEPTH)");
        } else if (json instanceof ArrayList) {
            return list(json, depth);
        } else if (json instanceof LinkedHashMap) {
            Map<?, ?> object = (Map<?, ?>) json;
            return object.containsKey("$") ? marker(expect(String.class, object.get("$"), "a marker"), object, depth) : fields(object, depth + 1);
        }
        return json;
    }

    Raised error(Map<?, ?> error) throws ProtocolException {
        List<String> classes = new ArrayList<>();
        for (Object name : expect(List.class, error.get("classes"), "the classes of the error")) {
            classes.add(expect(String.class, name, "a class of the error"));
        }
        if (classes.isEmpty()) {
            throw invalid("its error has no class");
        }
        String message = expect(String.class, value(error.get("message"), 0), "the message of the error");
        String traceback = expect(String.class, value(error.get("traceback"), 0), "the traceback of the error");
        List<?> args = error.containsKey("args") ? list(error.get("args"), -1) : List.of();
        Object attributes = error.containsKey("attributes") ? value(error.get("attributes"), -1) : Map.of();
        return new Raised(classes, message, traceback, args, expect(Map.class, attributes, "attributes"));
    }

    private Object marker(String type, Map<?, ?> marker, int depth) throws ProtocolException {
        Object content = marker.get("v");
        switch (type) {
            case "bytes":
            case "bytearray":
                return buffer(content);
            case "str":
                return text(buffer(content));
            case "int":
                return integer(expect(String.class, content, "the content of an int"));
            case "float":
                return expect(Double.class, FLOATS.get(String.valueOf(content)), "the content of a float");
            case "tuple":
                return new Tuple(list(content, depth));
            case "set":
                return new LinkedHashSet<>(list(content, depth));
            case "dict":
                return pairs(content, depth);
            case "handle":
                return new Handle(reference(content, marker.get("class") instanceof String ? (String) marker.get("class") : type));
            case "generator":
                return generator(content, Boolean.TRUE.equals(marker.get("batch")));
            case "columns":
                var columns = new Columns(this, marker, depth);
                return keepsAll || keeps.getOrDefault(marker, false) ? columns : new ArrayList<>(columns);
            case "ndarray":
            case "npscalar":
                Object array = type.equals("ndarray") ? array(content) : buffer(content);
                return array instanceof byte[] ? Ndarray.checked(foreign(type, array, marker, 0)) : array;
            default:
                return foreign(type, value(content, depth), marker, depth);
        }
    }

    private Generator generator(Object number, boolean hasBatches) throws ProtocolException {
        return new Generator(reference(number, hasBatches ? "native:generator" : "generator"), hasBatches);
    }

    private Value foreign(String type, Object content, Map<?, ?> marker, int depth) throws ProtocolException {
        if (!Value.isValid(type, content)) {
            throw invalid("the marker \"" + type + "\" is unknown, or has a wrong content");
        }
        marker.keySet().removeAll(Set.of("$", "v"));
        return new Value(type, content, fields(marker, depth));
    }

    private List<Object> list(Object json, int depth) throws ProtocolException {
        @SuppressWarnings("unchecked") // Json creates only List<Object>.
        List<Object> items = expect(List.class, json, "an array");
        for (int i = 0; i < items.size(); i++) {
            items.set(i, value(items.get(i), depth + 1));
        }
        return items;
    }

    private Map<String, Object> fields(Map<?, ?> json, int fieldDepth) throws ProtocolException {
        @SuppressWarnings("unchecked") // Json creates only Map<String, Object>.
        var fields = (Map<String, Object>) json;
        for (Map.Entry<String, Object> field : fields.entrySet()) {
            field.setValue(value(field.getValue(), fieldDepth));
        }
        return fields;
    }

    private Map<Object, Object> pairs(Object json, int depth) throws ProtocolException {
        Map<Object, Object> map = new LinkedHashMap<>();
        for (Object item : expect(List.class, json, "the content of a dict")) {
            List<Object> pair = list(item, depth);
            if (pair.size() != 2) {
                throw invalid("a pair of a dict has " + pair.size() + " items");
            }
            map.put(pair.get(0), pair.get(1));
        }
        return map;
    }

    private byte[] buffer(Object json) throws ProtocolException {
        Object array = array(json);
        if (!(array instanceof byte[])) {
            throw invalid("buffer " + json + " is missing, or is used twice");
        }
        return (byte[]) array;
    }

    private Object array(Object json) throws ProtocolException {
        long index = expect(Long.class, json, "the index of a buffer");
        if (index < 0 || index >= buffers.size() || buffers.get((int) index) == null) {
            throw invalid("buffer " + index + " is missing, or is used twice");
        }
        return buffers.set((int) index, null).array;
    }

    private Reference reference(Object json, String kind) throws ProtocolException {
        Reference reference = hit.new Reference(expect(Long.class, json, "the number of an object"), kind);
        references.add(reference);
        return reference;
    }

    private static Number integer(String digits) throws ProtocolException {
        int start = digits.startsWith("-") ? 1 : 0;
        int end = start;
        while (end < digits.length() && "0123456789abcdefABCDEF".indexOf(digits.charAt(end)) >= 0) {
            end++;
        }
        if (end == start || end < digits.length()) {
            throw invalid("an int is not hexadecimal");
        }
        return Json.narrow(new BigInteger(digits, 16));
    }
}
