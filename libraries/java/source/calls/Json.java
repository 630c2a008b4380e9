/** Parses JSON into null, Boolean, Long, BigInteger, Double, String, List and Map. */
private static final class Json {
    private static final int NUMBER_CHARS = 4300; // The time to parse an integer grows with the square of its length.
    private static final int LONG_CHARS = 18; // Every integer of this length fits into a long.
    private static final Pattern NUMBER = Pattern.compile("-?(?:0|[1-9][0-9]*+)((?:\\.[0-9]++)?(?:[eE][-+]?[0-9]++)?)");

    private final String text;
    private Matcher number;
    private int at;

    private Json(String text) {
        this.text = text;
    }

    static Object parse(String text) throws ProtocolException {
        var json = new Json(text);
        Object value = json.value(0);
        json.skipSpace();
        if (json.at < text.length()) {
            throw json.unexpected();
        }
        return value;
    }

    /** Returns a Long if the number fits into one. */
    static Number narrow(BigInteger number) {
        return number.bitLength() < Long.SIZE ? Long.valueOf(number.longValue()) : number;
    }

    private Object value(int depth) throws ProtocolException {
        if (depth > LINE_DEPTH) {
            throw invalid("its line has more than " + LINE_DEPTH + " levels of brackets (LINE_DEPTH)");
        } else if (take("{")) {
            return object(depth);
        } else if (take("[")) {
            return array(depth);
        } else if (take("\"")) {
            return string();
        } else if (take("true")) {
            return true;
        } else if (take("false")) {
            return false;
        }
        return take("null") ? null : number();
    }

    private Map<String, Object> object(int depth) throws ProtocolException {
        Map<String, Object> object = new LinkedHashMap<>();
        if (!take("}")) {
            do {
                require("\"");
                String key = string();
                require(":");
                object.put(key, value(depth + 1));
            } while (take(","));
            require("}");
        }
        return object;
    }

    private List<Object> array(int depth) throws ProtocolException {
        List<Object> array = new ArrayList<>();
        if (!take("]")) {
            do {
                array.add(value(depth + 1));
            } while (take(","));
            require("]");
        }
        return array;
    }

    private String string() throws ProtocolException {
        var string = new StringBuilder();
        for (char next = next(); next != '"'; next = next()) {
            string.append(next == '\\' ? escaped() : next);
        }
        return string.toString();
    }

    private char escaped() throws ProtocolException {
        char letter = next();
        if (letter != 'u') {
            return "\"\\/\b\f\n\r\t".charAt(indexIn("\"\\/bfnrt", letter));
        }
        int unit = 0;
        for (int i = 0; i < 4; i++) {
            unit = unit << 4 | indexIn("0123456789abcdef", Character.toLowerCase(next()));
        }
        return (char) unit;
    }

    private Object number() throws ProtocolException {
        number = number == null ? NUMBER.matcher(text) : number;
        if (!number.region(at, text.length()).lookingAt()) {
            throw unexpected();
        }
        String digits = number.group();
        at = number.end();
        if (digits.length() > NUMBER_CHARS) {
            throw invalid("a number has more than " + NUMBER_CHARS + " characters (NUMBER_CHARS)");
        } else if (number.start(1) < at) {
            return Double.valueOf(digits);
        }
        return digits.length() <= LONG_CHARS ? Long.valueOf(digits) : narrow(new BigInteger(digits));
    }

    private int indexIn(String letters, char letter) throws ProtocolException {
        if (letters.indexOf(letter) < 0) {
            throw unexpected();
        }
        return letters.indexOf(letter);
    }

    private char next() throws ProtocolException {
        if (at == text.length()) {
            throw unexpected();
        }
        return text.charAt(at++);
    }

    private void require(String word) throws ProtocolException {
        if (!take(word)) {
            throw unexpected();
        }
    }

    private boolean take(String word) {
        skipSpace();
        boolean isThere = text.startsWith(word, at);
        at += isThere ? word.length() : 0;
        return isThere;
    }

    private void skipSpace() {
        while (at < text.length() && " \t\r".indexOf(text.charAt(at)) >= 0) {
            at++;
        }
    }

    private ProtocolException unexpected() {
        return invalid("invalid JSON at character " + at + "; if the server has no methods, use ask");
    }
}
