/** Converts a value to the type that the caller wants. Throws ClassCastException if the type cannot represent the value. */
private static final class Converter {
    private static final Map<Class<?>, Class<?>> BOXES = Map.of(boolean.class, Boolean.class, byte.class, Byte.class, short.class, Short.class,
            int.class, Integer.class, long.class, Long.class, float.class, Float.class, double.class, Double.class);
    private static final Map<Class<?>, Function<BigInteger, Object>> FROM_INTEGER = Map.of(
            Byte.class, BigInteger::byteValueExact, Short.class, BigInteger::shortValueExact, Integer.class, BigInteger::intValueExact,
            Long.class, BigInteger::longValueExact, BigInteger.class, number -> number, BigDecimal.class, BigDecimal::new,
            Double.class, Converter::exactDouble, Float.class, number -> exactFloat(exactDouble(number)));
    private static final Map<String, Map<Class<?>, Function<String, Object>>> FROM_TEXT = Map.of(
            "decimal", Map.of(BigDecimal.class, BigDecimal::new),
            "uuid", Map.of(UUID.class, UUID::fromString),
            "date", Map.of(LocalDate.class, LocalDate::parse),
            "datetime", Map.of(LocalDateTime.class, LocalDateTime::parse, OffsetDateTime.class, OffsetDateTime::parse,
                    Instant.class, text -> OffsetDateTime.parse(text).toInstant()));
    private static final ClassValue<Map<String, List<Enum<?>>>> MEMBERS = new ClassValue<>() {
        @Override
        protected Map<String, List<Enum<?>>> computeValue(Class<?> type) {
            Map<String, List<Enum<?>>> alike = new TreeMap<>(String.CASE_INSENSITIVE_ORDER);
            for (Enum<?> member : (Enum<?>[]) type.getEnumConstants()) {
                alike.computeIfAbsent(member.name().replace("_", ""), name -> new ArrayList<>()).add(member);
            }
            return alike;
        }
    };

    @SuppressWarnings("unchecked") // Class.cast refuses primitive types.
    static <T> T convert(Object value, Class<T> type, String place) {
        try {
            return (T) to(type, value);
        } catch (ClassCastException error) {
            var explained = new ClassCastException("cannot convert " + place + " to " + type.getSimpleName() + ": " + error.getMessage());
            explained.initCause(error.getCause());
            throw explained;
        }
    }

    /** Converts the most common values. Returns null for all others. */
    static Object plain(Class<?> box, Object value) {
        if (box == Integer.class && value instanceof Long && ((Long) value).intValue() == (Long) value) {
            return ((Long) value).intValue();
        }
        return value != null && value.getClass() == box ? value : null;
    }

    private static Object to(Type type, Object value) {
        Class<?> target = rawClass(type);
        Class<?> box = BOXES.getOrDefault(target, target);
        Object plain = plain(box, value);
        if (plain != null || value == null && !target.isPrimitive()) {
            return plain;
        } else if (value instanceof Columns && RecordType.ofItems(type) != null) {
            Object[] records = RecordType.ofItems(type).createAll((Columns) value);
            return target.isArray() ? records : new ArrayList<>(Arrays.asList(records));
        } else if ((target == List.class || target == Set.class || target == Map.class) && type instanceof ParameterizedType) {
            return container(target, ((ParameterizedType) type).getActualTypeArguments(), value);
        } else if (box.isInstance(value)) {
            return value;
        } else if (value instanceof Value && Ndarray.of((Value) value) != null) {
            return to(type, Ndarray.of((Value) value).toItemsFor(target));
        } else if (target.isArray()) {
            return array(target, items(value, target));
        } else if (target == Tuple.class || target == List.class) {
            return target == Tuple.class ? new Tuple(items(value, target)) : new ArrayList<>(items(value, target));
        } else if (RecordType.of(target) != null) {
            return record(target, value);
        }
        try {
            return scalar(box, value);
        } catch (ArithmeticException | IllegalArgumentException | DateTimeException error) {
            throw new ClassCastException(target.getSimpleName() + " cannot hold " + describe(value) + " exactly");
        }
    }

    private static Object scalar(Class<?> box, Object value) {
        if (FROM_INTEGER.containsKey(box) && (value instanceof Integer || value instanceof Long || value instanceof BigInteger)) {
            BigInteger number = value instanceof BigInteger ? (BigInteger) value : BigInteger.valueOf(((Number) value).longValue());
            return FROM_INTEGER.get(box).apply(number);
        } else if (box == Float.class && value instanceof Double) {
            return exactFloat((Double) value);
        } else if (value instanceof Value && FROM_TEXT.getOrDefault(((Value) value).type, Map.of()).containsKey(box)) {
            return FROM_TEXT.get(((Value) value).type).get(box).apply((String) ((Value) value).content);
        } else if (box == Duration.class && isMarker(value, "timedelta")) {
            return duration((long[]) to(long[].class, ((Value) value).content));
        } else if (box.isEnum()) {
            return member(box, isMarker(value, "enum") ? ((Value) value).content : value);
        }
        throw mismatch(value, box);
    }

    private static boolean isMarker(Object value, String type) {
        return value instanceof Value && ((Value) value).type.equals(type);
    }

    private static Duration duration(long[] parts) {
        if (parts.length != 3) {
            throw new ClassCastException("the timedelta has " + parts.length + " parts instead of 3");
        }
        return Duration.ofDays(parts[0]).plusSeconds(parts[1]).plusNanos(Math.multiplyExact(parts[2], 1000));
    }

    /** Unless a member has exactly this name, case and underscores may differ. */
    private static Object member(Class<?> target, Object name) {
        if (!(name instanceof String)) {
            throw mismatch(name, target);
        }
        List<Enum<?>> alike = MEMBERS.get(target).getOrDefault(((String) name).replace("_", ""), List.of());
        for (Enum<?> member : alike) {
            if (member.name().equals(name)) {
                return member;
            }
        }
        if (alike.size() != 1) {
            throw new ClassCastException(target.getSimpleName() + (alike.isEmpty() ? " has no member " : " has several members like ") + name);
        }
        return alike.get(0);
    }

    private static Object container(Class<?> target, Type[] parameters, Object value) {
        if (target == Map.class) {
            if (!(value instanceof Map)) {
                throw mismatch(value, target);
            }
            Map<Object, Object> map = new LinkedHashMap<>();
            ((Map<?, ?>) value).forEach((key, item) -> map.put(part(parameters[0], key, key), part(parameters[1], item, key)));
            return map;
        }
        Collection<Object> converted = target == Set.class ? new LinkedHashSet<>() : new ArrayList<>();
        for (Object item : items(value, target)) {
            converted.add(part(parameters[0], item, converted.size()));
        }
        return converted;
    }

    private static Object array(Class<?> target, List<?> items) {
        Object array = Array.newInstance(target.getComponentType(), items.size());
        for (int i = 0; i < items.size(); i++) {
            Object item = part(target.getComponentType(), items.get(i), i);
            if (array instanceof Object[]) {
                ((Object[]) array)[i] = item; // Array.set is a native call.
            } else {
                Array.set(array, i, item);
            }
        }
        return array;
    }

    private static Object record(Class<?> target, Object value) {
        RecordType record = RecordType.of(target);
        Object[] arguments = new Object[record.components.length];
        for (int i = 0; i < arguments.length; i++) {
            arguments[i] = record.components[i].convert(field(target, value, record.components[i], i, arguments.length));
        }
        return record.create(arguments);
    }

    /** Finds a component of a record: by its name in a dict, a dataclass or a named tuple, and by its position in a list. */
    private static Object field(Class<?> target, Object value, Component component, int index, int count) {
        Object fields = value instanceof Value ? ((Value) value).content : value;
        if (fields instanceof Map) {
            String name = component.findIn(((Map<?, ?>) fields).keySet());
            if (name == null) {
                throw component.missing();
            }
            return ((Map<?, ?>) fields).get(name);
        }
        List<?> items = items(value, target);
        if (items.size() != count) {
            throw new ClassCastException("it has " + items.size() + " items, and " + target.getSimpleName() + " has " + count);
        }
        return items.get(index);
    }

    private static Object part(Type type, Object item, Object key) {
        try {
            return to(type, item);
        } catch (ClassCastException error) {
            throw inItem(key, error);
        }
    }

    static ClassCastException inItem(Object key, ClassCastException error) {
        var explained = new ClassCastException("in item " + key + ", " + error.getMessage());
        explained.initCause(error.getCause());
        return explained;
    }

    private static List<?> items(Object value, Class<?> target) {
        if (value instanceof Collection) {
            return value instanceof List ? (List<?>) value : new ArrayList<>((Collection<?>) value);
        } else if (value != null && Ndarray.DTYPES.containsKey(value.getClass())) {
            return view(Array.getLength(value), index -> Array.get(value, index));
        } else if (isMarker(value, "namedtuple")) {
            return new ArrayList<>(((Map<?, ?>) ((Value) value).content).values());
        } else if (isMarker(value, "frozenset")) {
            return (List<?>) ((Value) value).content;
        } else if (value instanceof Value && Ndarray.of((Value) value) != null) {
            return items(Ndarray.of((Value) value).toItems(), target);
        }
        throw mismatch(value, target);
    }

    private static Class<?> rawClass(Type type) {
        if (type instanceof Class) {
            return (Class<?>) type;
        }
        return type instanceof ParameterizedType ? rawClass(((ParameterizedType) type).getRawType()) : Object.class;
    }

    private static double exactDouble(BigInteger number) {
        double converted = number.doubleValue();
        if (!new BigDecimal(converted).toBigInteger().equals(number)) {
            throw new ArithmeticException();
        }
        return converted;
    }

    private static float exactFloat(double number) {
        if (Double.compare((float) number, number) != 0) {
            throw new ArithmeticException();
        }
        return (float) number;
    }

    private static ClassCastException mismatch(Object value, Class<?> target) {
        return new ClassCastException("expected " + target.getSimpleName() + ", got " + describe(value));
    }

    private static String describe(Object value) {
        if (value == null || value instanceof Value) {
            return value == null ? "null" : "a " + ((Value) value).type;
        } else if (value instanceof Number && !(value instanceof BigInteger)) {
            return "the " + (value instanceof Double ? "double " : "integer ") + value;
        }
        return value instanceof List ? "a list" : value instanceof Map ? "a map" : "a " + value.getClass().getSimpleName();
    }
}
