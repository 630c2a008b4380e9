/** An array of bytes or numbers, which is copied to or from frames part by part, in little endian. */
private static final class Bulk {
    private final Object array;
    private final int length;
    private final int itemBytes;
    private int copied; // In items.
    private ByteBuffer split; // The first bytes of a number that continues in the next part.

    Bulk(Object array) {
        this.array = array;
        this.length = Array.getLength(array);
        this.itemBytes = array instanceof byte[] ? Byte.BYTES : array instanceof short[] ? Short.BYTES
                : array instanceof int[] || array instanceof float[] ? Integer.BYTES : Long.BYTES;
    }

    long bytes() {
        return (long) length * itemBytes;
    }

    /** Returns a Bulk that later changes of the array do not affect. */
    Bulk copy() {
        Object twin = Array.newInstance(array.getClass().getComponentType(), length);
        System.arraycopy(array, 0, twin, 0, length);
        return new Bulk(twin);
    }

    boolean isDone() {
        return copied == length;
    }

    /** Copies as many whole items as fit. */
    void writeTo(ByteBuffer target) {
        int count = Math.min(length - copied, target.remaining() / itemBytes);
        if (array instanceof byte[]) {
            target.put((byte[]) array, copied, count);
        } else if (array instanceof double[]) {
            cut(target, count).asDoubleBuffer().put((double[]) array, copied, count);
        } else if (array instanceof long[]) {
            cut(target, count).asLongBuffer().put((long[]) array, copied, count);
        } else if (array instanceof int[]) {
            cut(target, count).asIntBuffer().put((int[]) array, copied, count);
        } else if (array instanceof float[]) {
            cut(target, count).asFloatBuffer().put((float[]) array, copied, count);
        } else {
            cut(target, count).asShortBuffer().put((short[]) array, copied, count);
        }
        copied += count;
    }

    /** Takes bytes until the source is empty or the array is full. */
    void readFrom(ByteBuffer source) {
        while (source.hasRemaining() && !isDone()) {
            if (split == null && source.remaining() >= itemBytes) {
                readItems(source);
                continue;
            }
            split = split == null ? ByteBuffer.allocate(itemBytes) : split;
            if (!split.put(source.get()).hasRemaining()) {
                readItems(split.flip());
                split = null;
            }
        }
    }

    private void readItems(ByteBuffer source) {
        int count = Math.min(length - copied, source.remaining() / itemBytes);
        if (array instanceof byte[]) {
            source.get((byte[]) array, copied, count);
        } else if (array instanceof double[]) {
            cut(source, count).asDoubleBuffer().get((double[]) array, copied, count);
        } else if (array instanceof long[]) {
            cut(source, count).asLongBuffer().get((long[]) array, copied, count);
        } else if (array instanceof int[]) {
            cut(source, count).asIntBuffer().get((int[]) array, copied, count);
        } else if (array instanceof float[]) {
            cut(source, count).asFloatBuffer().get((float[]) array, copied, count);
        } else {
            cut(source, count).asShortBuffer().get((short[]) array, copied, count);
        }
        copied += count;
    }

    /** Returns a little-endian view of the next `count` items, and advances `bytes` past them. */
    private ByteBuffer cut(ByteBuffer bytes, int count) {
        ByteBuffer items = bytes.slice().order(ByteOrder.LITTLE_ENDIAN);
        bytes.position(bytes.position() + count * itemBytes);
        return items;
    }
}
