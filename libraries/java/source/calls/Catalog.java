/** What the server's signatures say about the form of arguments. */
private static final class Catalog {
    private static final Catalog NONE = new Catalog();
    private static final Pattern TYPED_PARAMETER = Pattern.compile("[\\w\\]>?]\\s+\\w"); // A class lists only names.
    private static final Pattern FIELD = Pattern.compile("(\\w+)\\s*(?:\\[[^\\]]*]\\s*)*[,)]");

    private final boolean isNative;
    private final Map<String, List<String>> records = new LinkedHashMap<>();
    private final Map<Class<?>, List<String>> fields = new ConcurrentHashMap<>();

    private Catalog() {
        isNative = false;
    }

    Catalog(Reply list) {
        isNative = Arrays.stream(list.value(String[].class, "list")).anyMatch(TYPED_PARAMETER.asPredicate());
        Object texts = list.head.containsKey("records") ? list.head.get("records") : List.of();
        for (String text : Converter.convert(texts, String[].class, "the list of records")) {
            records.put(text.split("\\(")[0].strip(), List.of(FIELD.matcher(text).results().map(field -> field.group(1)).toArray(String[]::new)));
        }
    }

    /** Returns the server's name for each component of a record. */
    List<String> fieldsOf(Class<?> type) {
        return records.isEmpty() ? findFields(type) : fields.computeIfAbsent(type, this::findFields); // NONE must not keep classes alive.
    }

    /** Takes the spelling from a record that has all components, preferably from that with the same name. */
    private List<String> findFields(Class<?> type) {
        List<Component> components = Component.OF_RECORD.get(type);
        List<List<String>> candidates = new ArrayList<>(records.values());
        candidates.add(0, records.getOrDefault(type.getSimpleName(), List.of()));
        for (List<String> theirs : candidates) {
            List<String> names = Arrays.asList(components.stream().map(component -> component.findIn(theirs)).toArray(String[]::new));
            if (!names.contains(null)) {
                return names;
            }
        }
        return List.of(components.stream().map(component -> component.name).toArray(String[]::new));
    }
}
