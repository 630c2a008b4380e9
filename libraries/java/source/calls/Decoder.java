/** Turns the JSON of a reply, with its markers and buffers, into values of Java. */
private static final class Decoder {
    private static final Pattern HEXADECIMAL = Pattern.compile("-?[0-9a-fA-F]++");
    private static final Map<String, Double> FLOATS =
            Map.of("nan", Double.NaN, "inf", Double.POSITIVE_INFINITY, "-inf", Double.NEGATIVE_INFINITY);

    private final Zhit hit;
    private final List<byte[]> buffers;
    private final List<Reference> references = new ArrayList<>(0);

    Decoder(Zhit hit, List<byte[]> buffers) {
        this.hit = hit;
        this.buffers = buffers;
    }

    /** Decodes UTF-8 in which a lone surrogate has three bytes. */
    static String text(byte[] bytes) {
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

    Object value(Object json, int depth) throws ProtocolException {
        if (depth > DEPTH) {
            throw invalid("its value is nested more than " + DEPTH + " deep (DEPTH)");
        } else if (json instanceof List) {
            return list(json, depth);
        } else if (json instanceof Map) {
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
        return new Raised(classes.toArray(new String[0]), message, traceback, new Tuple(args), expect(Map.class, attributes, "attributes"));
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
            case "ndarray":
            case "npscalar":
                return Ndarray.unpack(foreign(type, buffer(content), marker, 0));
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
        List<Object> items = new ArrayList<>();
        for (Object item : expect(List.class, json, "an array")) {
            items.add(value(item, depth + 1));
        }
        return items;
    }

    private Map<String, Object> fields(Map<?, ?> json, int fieldDepth) throws ProtocolException {
        Map<String, Object> fields = new LinkedHashMap<>();
        for (Map.Entry<?, ?> field : json.entrySet()) {
            fields.put((String) field.getKey(), value(field.getValue(), fieldDepth));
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
        long index = expect(Long.class, json, "the index of a buffer");
        if (index < 0 || index >= buffers.size() || buffers.get((int) index) == null) {
            throw invalid("buffer " + index + " is missing, or is used twice");
        }
        return buffers.set((int) index, null);
    }

    private Reference reference(Object json, String kind) throws ProtocolException {
        Reference reference = hit.new Reference(expect(Long.class, json, "the number of an object"), kind);
        references.add(reference);
        return reference;
    }

    private static Number integer(String digits) throws ProtocolException {
        if (!HEXADECIMAL.matcher(digits).matches()) {
            throw invalid("an int is not hexadecimal");
        }
        return Json.narrow(new BigInteger(digits, 16));
    }
}
