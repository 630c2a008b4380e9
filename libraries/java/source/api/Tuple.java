/** An immutable list that holds a Python tuple, or the results of a method that returns several. */
public static final class Tuple extends AbstractList<Object> {
    private final Object[] items;

    /**
     * Creates a tuple, for example for the key of a dict.
     *
     * @param items its items
     */
    public Tuple(Collection<?> items) {
        this.items = items.toArray();
    }

    @Override
    public Object get(int index) {
        return items[index];
    }

    /**
     * Converts an item, as a call converts its result.
     *
     * @param <T> the type of the item
     * @param index its position, from 0
     * @param type such as {@code int.class}
     * @return the item
     */
    public <T> T get(int index, Class<T> type) {
        return Converter.convert(get(index), type, "item " + index);
    }

    @Override
    public int size() {
        return items.length;
    }
}
