/** Parses JSON into null, Boolean, Long, BigInteger, Double, String, List and Map. */
private static final class Json {
    private static final int NUMBER_CHARS = 4300; // The time to parse an integer grows with the square of its length.
    private static final int LONG_CHARS = 18; // Every integer of this length fits into a long.

    private final String text;
    private final Map<Object, Map<?, ?>> ndarrays = new HashMap<>(); // The `ndarray` markers, by buffer index.
    private int at;
    private long digits; // The current number's digits, without the decimal point. Negative after an overflow.

    Json(String text) {
        this.text = text;
    }

    Object parse() throws ProtocolException {
        Object value = value(0);
        skipSpace();
        if (at < text.length()) {
            throw unexpected();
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
        }
        skipSpace();
        switch (peek()) {
            case '{':
                at++;
                return object(depth);
            case '[':
                at++;
                return array(depth);
            case '"':
                at++;
                return string();
            case 't':
                return word("true", true);
            case 'f':
                return word("false", false);
            case 'n':
                return word("null", null);
            default:
                return number();
        }
    }

    private Object word(String word, Object value) throws ProtocolException {
        if (!text.startsWith(word, at)) {
            throw unexpected();
        }
        at += word.length();
        return value;
    }

    private Map<String, Object> object(int depth) throws ProtocolException {
        Map<String, Object> object = new LinkedHashMap<>();
        if (!take('}')) {
            do {
                require('"');
                String key = string();
                require(':');
                object.put(key, value(depth + 1));
            } while (take(','));
            require('}');
        }
        if ("ndarray".equals(object.get("$"))) {
            ndarrays.put(object.get("v"), object);
        }
        return object;
    }

    private List<Object> array(int depth) throws ProtocolException {
        List<Object> array = new ArrayList<>();
        if (!take(']')) {
            do {
                array.add(value(depth + 1));
            } while (take(','));
            require(']');
        }
        return array;
    }

    private String string() throws ProtocolException {
        int start = at;
        char next = next();
        while (next != '"' && next != '\\') {
            next = next();
        }
        if (next == '"') {
            return text.substring(start, at - 1);
        }
        var string = new StringBuilder().append(text, start, at - 1);
        for (; next != '"'; next = next()) {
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
        int start = at;
        boolean isNegative = skip('-');
        digits = 0;
        if (!skip('0')) {
            readDigits();
        }
        int places = skip('.') ? readDigits() : 0;
        boolean hasExponent = skip('e') || skip('E');
        if (hasExponent) {
            at += peek() == '+' || peek() == '-' ? 1 : 0;
            readDigits();
        }
        if (at - start > NUMBER_CHARS) {
            throw invalid("a number has more than " + NUMBER_CHARS + " characters (NUMBER_CHARS)");
        } else if (places == 0 && !hasExponent) {
            return digits < 0 ? narrow(new BigInteger(text.substring(start, at))) : Long.valueOf(isNegative ? -digits : digits);
        }
        double quick = hasExponent || digits < 0 ? Double.NaN : Decimals.nearest(digits, places);
        return Double.isNaN(quick) ? Double.parseDouble(text.substring(start, at)) : isNegative ? -quick : quick;
    }

    /** Appends at least one digit to `digits`, and returns how many. */
    private int readDigits() throws ProtocolException {
        int start = at;
        for (char next = peek(); next >= '0' && next <= '9'; next = peek()) {
            digits = digits < 0 || digits >= Long.MAX_VALUE / 10 ? -1 : digits * 10 + next - '0';
            at++;
        }
        if (at == start) {
            throw unexpected();
        }
        return at - start;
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

    private char peek() {
        return at < text.length() ? text.charAt(at) : '\0';
    }

    private void require(char letter) throws ProtocolException {
        if (!take(letter)) {
            throw unexpected();
        }
    }

    private boolean take(char letter) {
        skipSpace();
        return skip(letter);
    }

    private boolean skip(char letter) {
        boolean isThere = peek() == letter;
        at += isThere ? 1 : 0;
        return isThere;
    }

    private void skipSpace() {
        for (char next = peek(); next == ' ' || next == '\t' || next == '\r'; next = peek()) {
            at++;
        }
    }

    private ProtocolException unexpected() {
        return invalid("invalid JSON at character " + at + "; if the server has no methods, use ask");
    }
}
