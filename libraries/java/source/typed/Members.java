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
        return new Codec<>(Object.class, value -> readFlags(value, bits, smallestFirst),
                pythonClass == null ? null : value -> writeFlags((Set<?>) value, bits, smallestFirst));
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
        long all = readBits(value, bits);
        long own = all & union(bits);
        return own != all && isGrown(value, all, bits) ? new Grown<>(split(own, bits, smallestFirst), value) : split(all, bits, smallestFirst);
    }

    private Set<T> split(long all, long[] bits, List<T> smallestFirst) {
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

    /** A server may name members that this code lacks, such as a new alias, as long as the known ones cover their bits. */
    private long readBits(Object value, long[] bits) {
        Object content = content(value);
        Object listed = Converter.isMarker(value, "enum") ? ((Value) value).details.get("members") : null;
        if (listed == null) { // The server, or generated code, may be older than this key.
            return content instanceof String ? bits[readOther(value).ordinal()] : (Long) Converter.to(long.class, content);
        }
        List<?> pairs = Converter.items(listed, List.class);
        long all = content instanceof String ? 0 : (Long) Converter.to(long.class, content);
        long known = 0;
        for (int i = 0; i + 1 < pairs.size(); i += 2) {
            T constant = byName.get(pairs.get(i));
            long number = (Long) Converter.to(long.class, pairs.get(i + 1));
            long own = constant == null ? number : bits[constant.ordinal()];
            if (own != number && !isCombinationIn(own, number)) {
                throw new ClassCastException("the flag " + pairs.get(i) + " is " + number + " instead of " + own);
            }
            all |= number;
            known |= constant == null ? 0 : number;
        }
        if ((all & ~known & (isGrown(value, all, bits) ? union(bits) : -1)) != 0) {
            throw new ClassCastException("the flags have no member for the bits 0x" + Long.toHexString(all & ~known) + " of " + pairs);
        }
        return all;
    }

    /** Whether the value is a known combination such as ALL, to which the server may have appended flags. */
    private boolean isGrown(Object value, long all, long[] bits) {
        T named = byName.get(content(value));
        return named != null && isCombinationIn(bits[named.ordinal()], all);
    }

    private static boolean isCombinationIn(long own, long theirs) {
        return Long.bitCount(own) > 1 && (own & ~theirs) == 0;
    }

    private static long union(long[] bits) {
        return Arrays.stream(bits).reduce(0, (a, b) -> a | b);
    }

    /** Names the smallest members, because one such as ALL grows when the server appends a flag. */
    private Object writeFlags(Set<?> flags, long[] bits, List<T> smallestFirst) {
        if (flags instanceof Grown && flags.equals(((Grown<?>) flags).arrived)) {
            return ((Grown<?>) flags).origin;
        }
        long all = ((Set<?>) Copies.resolve(flags)).stream().mapToLong(flag -> bits[((Enum<?>) flag).ordinal()]).reduce(0, (a, b) -> a | b);
        List<Object> members = new ArrayList<>();
        split(all, bits, smallestFirst).forEach(flag -> members.addAll(List.of(names.get(flag.ordinal()), bits[flag.ordinal()])));
        return new Value("enum", all, new TreeMap<>(Map.of("class", pythonClass, "members", members)));
    }

    private Object marked(Object content) {
        return pythonClass == null ? content : new Value("enum", content, Map.of("class", pythonClass));
    }

    private static Object content(Object value) {
        return Converter.isMarker(value, "enum") ? ((Value) value).content : value;
    }
}

/** The known flags of a combination that has gained others. While it is unchanged, it goes back with all of them. */
private static final class Grown<T> extends TreeSet<T> {
    private static final long serialVersionUID = 1;

    private final transient Set<T> arrived;
    private final transient Object origin;

    Grown(Set<T> arrived, Object origin) {
        super(arrived);
        this.arrived = arrived;
        this.origin = origin;
    }
}
