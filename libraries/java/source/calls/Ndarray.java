/** Converts between the buffers of the markers ndarray and npscalar, and the numbers of Java. */
private static final class Ndarray {
    private static final Map<Class<?>, String> DTYPES = Map.of(int[].class, "<i4", long[].class, "<i8", double[].class, "<f8");
    private static final Map<Class<?>, String> FURTHER_DTYPES = Map.of(float[].class, "<f4", short[].class, "<i2");
    private static final Pattern NUMERIC = Pattern.compile("[<>|](?:b1|[iu][1248]|f[48])");

    private final ByteBuffer bytes;
    private final char kind;
    private final int itemBytes;
    private final List<?> shape;

    private Ndarray(Value value, String dtype, List<?> shape) {
        this.bytes = ByteBuffer.wrap((byte[]) value.content).order(dtype.startsWith(">") ? ByteOrder.BIG_ENDIAN : ByteOrder.LITTLE_ENDIAN);
        this.kind = dtype.charAt(1);
        this.itemBytes = dtype.charAt(2) - '0';
        this.shape = shape;
    }

    /** Returns null unless the value has numbers or booleans. */
    static Ndarray of(Value value) {
        Object dtype = value.details.get("dtype");
        Object shape = value.details.getOrDefault("shape", List.of());
        boolean isNumeric = value.content instanceof byte[] && dtype instanceof String && NUMERIC.matcher((String) dtype).matches();
        return isNumeric && shape instanceof List ? new Ndarray(value, (String) dtype, (List<?>) shape) : null;
    }

    /** Takes an array with a class of DTYPES or FURTHER_DTYPES. */
    static Value pack(Object array) {
        int length = Array.getLength(array);
        String dtype = DTYPES.getOrDefault(array.getClass(), FURTHER_DTYPES.get(array.getClass()));
        long size = (long) length * (dtype.charAt(2) - '0');
        if (size > MAX_REPLY_BYTES) {
            throw new IllegalArgumentException("the array has " + size + " bytes, too many for a call (MESSAGE_BYTES); send an InputStream");
        }
        ByteBuffer bytes = ByteBuffer.allocate((int) size).order(ByteOrder.LITTLE_ENDIAN);
        if (array instanceof int[]) {
            bytes.asIntBuffer().put((int[]) array);
        } else if (array instanceof long[]) {
            bytes.asLongBuffer().put((long[]) array);
        } else if (array instanceof float[]) {
            bytes.asFloatBuffer().put((float[]) array);
        } else if (array instanceof short[]) {
            bytes.asShortBuffer().put((short[]) array);
        } else {
            bytes.asDoubleBuffer().put((double[]) array);
        }
        return new Value("ndarray", bytes.array(), Map.of("dtype", dtype, "shape", List.of(length)));
    }

    /** Returns an array if {@link #pack} would turn it into the same value, and otherwise the value. */
    static Object unpack(Value value) throws ProtocolException {
        Ndarray numbers = of(value);
        if (numbers != null && !numbers.fitsShape()) {
            throw invalid("the shape of an " + value.type + " does not match its buffer");
        }
        boolean isVector = numbers != null && value.type.equals("ndarray") && numbers.shape.size() == 1;
        return isVector && DTYPES.containsValue(value.details.get("dtype")) ? numbers.toArray() : value;
    }

    /** Returns a number, or one level of lists for each dimension. */
    Object toItems() {
        return slice(0, 0);
    }

    /** Like {@link #toItems}, but copies a vector at once if the target has its type of items. Java keeps uint8 in a byte[]. */
    Object toItemsFor(Class<?> target) {
        String vector = shape.size() == 1 ? String.valueOf(kind) + itemBytes : "";
        if (target == float[].class && vector.equals("f4")) {
            float[] floats = new float[length(0)];
            bytes.asFloatBuffer().get(floats);
            return floats;
        } else if (target == short[].class && vector.equals("i2")) {
            short[] shorts = new short[length(0)];
            bytes.asShortBuffer().get(shorts);
            return shorts;
        }
        return target == byte[].class && vector.equals("u1") ? bytes.array().clone() : toItems();
    }

    private Object toArray() {
        int length = length(0);
        if (kind == 'f') {
            double[] doubles = new double[length];
            bytes.asDoubleBuffer().get(doubles);
            return doubles;
        } else if (itemBytes == Long.BYTES) {
            long[] longs = new long[length];
            bytes.asLongBuffer().get(longs);
            return longs;
        }
        int[] ints = new int[length];
        bytes.asIntBuffer().get(ints);
        return ints;
    }

    private boolean fitsShape() {
        long size = itemBytes;
        for (Object length : shape) {
            if (!(length instanceof Long) || (Long) length < 0 || (Long) length > Integer.MAX_VALUE) {
                return false;
            }
            size = Math.min(size * (Long) length, MESSAGE_BYTES); // No buffer has this size, and the product cannot overflow.
        }
        return size == bytes.capacity();
    }

    private int length(int dimension) {
        return ((Number) shape.get(dimension)).intValue();
    }

    private Object slice(int dimension, int position) {
        if (dimension == shape.size()) {
            return item(position * itemBytes);
        }
        return view(length(dimension), index -> slice(dimension + 1, position * length(dimension) + index));
    }

    private Object item(int at) {
        switch (kind) {
            case 'b':
                return bytes.get(at) != 0;
            case 'f':
                return itemBytes == Float.BYTES ? bytes.getFloat(at) : bytes.getDouble(at);
            case 'u':
                BigInteger allBits = BigInteger.ONE.shiftLeft(itemBytes * Byte.SIZE).subtract(BigInteger.ONE);
                return Json.narrow(BigInteger.valueOf(signed(at)).and(allBits));
            default:
                return signed(at);
        }
    }

    private long signed(int at) {
        switch (itemBytes) {
            case Byte.BYTES:
                return bytes.get(at);
            case Short.BYTES:
                return bytes.getShort(at);
            case Integer.BYTES:
                return bytes.getInt(at);
            default:
                return bytes.getLong(at);
        }
    }
}
