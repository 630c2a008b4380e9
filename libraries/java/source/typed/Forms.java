/** Reads and writes the values that only a declared type tells apart from others. */
private static final class Forms {
    private static final DateTimeFormatter TIME = DateTimeFormatter.ofPattern("HH:mm:ss.SSSSSS", Locale.ROOT);

    /** Bytes are the output of a method that streams, and a generator has yet to run. */
    static Void drop(Object value) {
        if (value instanceof byte[] || value instanceof Generator) {
            throw new ClassCastException("expected no result, got " + Converter.describe(value));
        }
        Batches.releaseHandles(value);
        return null;
    }

    static String readPath(Object value) {
        return (String) (Converter.isMarker(value, "path") ? ((Value) value).content : Converter.to(String.class, value));
    }

    static Object writePath(Object path) {
        return new Value("path", path, Map.of());
    }

    static byte[] readUnsigned(Object value) {
        if (value instanceof byte[] || value instanceof Value && "|u1".equals(((Value) value).details.get("dtype"))) {
            return (byte[]) Converter.to(byte[].class, value);
        }
        var numbers = (int[]) Converter.to(int[].class, value);
        var bytes = new byte[numbers.length];
        for (int i = 0; i < bytes.length; i++) {
            bytes[i] = (byte) numbers[i];
            if (Byte.toUnsignedInt(bytes[i]) != numbers[i]) {
                throw new ClassCastException("in item " + i + ", uint8 cannot hold the integer " + numbers[i]);
            }
        }
        return bytes;
    }

    static Object writeUnsigned(Object bytes) {
        if (!(bytes instanceof byte[])) {
            return bytes; // A list of placeholders.
        }
        return new Value("ndarray", bytes, Map.of("dtype", "|u1", "shape", List.of(((byte[]) bytes).length)));
    }

    static LocalTime readTime(Object value) {
        return parse(value, "time", LocalTime.class, LocalTime::parse);
    }

    static Object writeTime(Object time) {
        return new Value("time", TIME.format((LocalTime) time), Map.of());
    }

    static Temporal readDatetime(Object value) {
        return parse(value, "datetime", Temporal.class, text -> {
            var time = (Temporal) DateTimeFormatter.ISO_DATE_TIME.parseBest(text, OffsetDateTime::from, LocalDateTime::from);
            Object zone = ((Value) value).details.get("zone");
            return zone == null ? time : OffsetDateTime.from(time).atZoneSameInstant(ZoneId.of(zone.toString()));
        });
    }

    static Object writeDatetime(Object time) {
        if (time instanceof LocalDate) {
            throw new IllegalArgumentException("a LocalDate has no time; send a LocalDateTime");
        } else if (!(time instanceof ZonedDateTime)) {
            return time;
        }
        var zoned = (ZonedDateTime) time;
        Value plain = Encoder.toValue(zoned.toOffsetDateTime());
        int fold = zoned.equals(zoned.withEarlierOffsetAtOverlap()) ? 0 : 1;
        ZoneId zone = zoned.getZone();
        return zone instanceof ZoneOffset ? plain : new Value("datetime", plain.content, Map.of("zone", zone.getId(), "fold", fold));
    }

    private static <T> T parse(Object value, String marker, Class<T> type, Function<String, T> parser) {
        if (!Converter.isMarker(value, marker)) {
            throw Converter.mismatch(value, type);
        }
        try {
            return parser.apply((String) ((Value) value).content);
        } catch (DateTimeException error) {
            throw new ClassCastException(type.getSimpleName() + " cannot hold " + value + " exactly");
        }
    }
}
