/**
 * For generated code: the codec of an enum.
 *
 * @param <T> the enum
 */
public static final class Members<T extends Enum<T>> extends Codec<T> {
    private final String pythonClass; // Null for a C server.
    private final List<T> constants;
    private final List<String> names;
    private final Map<String, T> byName = new HashMap<>();

    /**
     * Describes an enum.
     *
     * @param pythonClass the class of its marker, or null for a C server
     * @param constants its constants, in order
     * @param names the server's names for them
     */
    public Members(String pythonClass, T[] constants, String... names) {
        super(Object.class, null, null);
        this.pythonClass = pythonClass;
        this.constants = List.of(constants);
        this.names = List.of(names);
        this.constants.forEach(constant -> byName.put(names[constant.ordinal()], constant));
    }

    /**
     * Converts a constant for a call.
     *
     * @param constant the constant
     * @return its name or marker
     */
    public Object pack(T constant) {
        return marked(names.get(constant.ordinal()));
    }

    /**
     * Describes a combination of these flags. A result has a member with several bits only if smaller members don't cover them.
     *
     * @param bits the number of each constant
     * @return the codec
     */
    public Codec<Set<T>> flags(long... bits) {
        List<T> smallestFirst = new ArrayList<>(constants);
        smallestFirst.sort(Comparator.comparingInt(constant -> Long.bitCount(bits[constant.ordinal()])));
        // A C server takes a list of names, which stays correct if it renumbers them.
        return new Codec<>(Object.class, value -> readFlags(value, bits, smallestFirst), pythonClass == null ? null : value -> {
            return marked(((Set<?>) value).stream().mapToLong(member -> bits[((Enum<?>) member).ordinal()]).reduce(0, (a, b) -> a | b));
        });
    }

    @Override
    T readOther(Object value) {
        T constant = byName.get(content(value));
        if (constant == null) {
            throw new ClassCastException("the enum has no member " + content(value));
        }
        return constant;
    }

    private Set<T> readFlags(Object value, long[] bits, List<T> smallestFirst) {
        long all = content(value) instanceof String ? bits[readOther(value).ordinal()] : (Long) Converter.to(long.class, content(value));
        long rest = all;
        Set<T> members = new TreeSet<>();
        for (T constant : smallestFirst) {
            long own = bits[constant.ordinal()];
            if ((own & rest) != 0 && (own & ~all) == 0) {
                members.add(constant);
                rest &= ~own;
            }
        }
        if (rest != 0) {
            throw new ClassCastException("the flags have no member for the bits 0x" + Long.toHexString(rest));
        }
        return members;
    }

    private Object marked(Object content) {
        return pythonClass == null ? content : new Value("enum", content, Map.of("class", pythonClass));
    }

    private static Object content(Object value) {
        return Converter.isMarker(value, "enum") ? ((Value) value).content : value;
    }
}
