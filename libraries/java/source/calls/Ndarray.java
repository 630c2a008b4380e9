/** Converts between the buffers of the markers ndarray and npscalar, and the numbers of Java. */
private static final class Ndarray {
    private static final Map<Class<?>, String> DTYPES = Map.of(int[].class, "<i4", long[].class, "<i8", double[].class, "<f8");
    private static final Map<Class<?>, String> FURTHER_DTYPES = Map.of(float[].class, "<f4", short[].class, "<i2");
    private static final Set<String> NUMERIC = Set.of("b1", "i1", "i2", "i4", "i8", "u1", "u2", "u4", "u8", "f4", "f8");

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
        boolean isNumeric = value.content instanceof byte[] && dtype instanceof String && isNumeric((String) dtype);
        return isNumeric && shape instanceof List ? new Ndarray(value, (String) dtype, (List<?>) shape) : null;
    }

    private static boolean isNumeric(String dtype) {
        return !dtype.isEmpty() && "<>|".indexOf(dtype.charAt(0)) >= 0 && NUMERIC.contains(dtype.substring(1));
    }

    /**
     * Allocates a buffer: a typed array for the caller if `marker` is a valid vector, or else a byte[]. `marker` may be null. A vector of
     * FURTHER_DTYPES gets a typed array only if that is `wanted`, because callers who name no type expect a Value.
     */
    static Object allocate(Map<?, ?> marker, int size, Class<?> wanted) {
        Object dtype = marker == null ? null : marker.get("dtype");
        if (dtype != null && (DTYPES.containsValue(dtype) || dtype.equals(FURTHER_DTYPES.get(wanted)))) {
            int itemBytes = ((String) dtype).charAt(2) - '0';
            int length = size / itemBytes;
            if (size % itemBytes == 0 && List.of((long) length).equals(marker.get("shape"))) {
                return newVector((String) dtype, length);
            }
        }
        return new byte[size];
    }

    private static Object newVector(String dtype, int length) {
        switch (dtype) {
            case "<f8":
                return new double[length];
            case "<f4":
                return new float[length];
            case "<i8":
                return new long[length];
            case "<i4":
                return new int[length];
            default:
                return new short[length];
        }
    }

    static Value checked(Value value) throws ProtocolException {
        Ndarray numbers = of(value);
        if (numbers != null && !numbers.fitsShape()) {
            throw invalid("the shape of an " + value.type + " does not match its buffer");
        }
        return value;
    }

    /** Returns a number, or one level of lists for each dimension. */
    Object toItems() {
        return slice(0, 0);
    }

    /** Like {@link #toItems}, but copies a vector in bulk if its item type matches `target`. uint8 maps to byte[]. */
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

    private boolean fitsShape() {
        long size = itemBytes;
        for (Object length : shape) {
            if (!(length instanceof Long) || (Long) length < 0 || (Long) length > Integer.MAX_VALUE) {
                return false;
            }
            size = Math.min(size * (Long) length, MESSAGE_BYTES); // The cap prevents overflow, and never equals a real buffer's size.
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
