/** The arguments of one call, sorted by kind. */
private static final class Arguments {
    private final String method;
    private final List<Object> positional = new ArrayList<>();
    private final Map<String, Object> named = new LinkedHashMap<>();
    private InputStream stream;
    private Into into;
    private Control control;
    private Names names;

    Arguments(String method, Object[] args) {
        this.method = method;
        // Java passes a single null or String[] as the array of all arguments.
        for (Object argument : args == null || args.getClass() != Object[].class ? new Object[] {args} : args) {
            sort(argument);
        }
    }

    boolean isEmpty() {
        return positional.isEmpty() && named.isEmpty();
    }

    private void sort(Object argument) {
        Object value = argument instanceof Named ? ((Named) argument).value : argument;
        if (value instanceof InputStream) {
            stream = only("InputStream", stream, (InputStream) value);
        }
        if (argument instanceof Into) {
            into = only("Into", into, (Into) argument);
        } else if (argument instanceof Control) {
            control = only("Control", control, (Control) argument);
        } else if (argument instanceof Names) {
            names = only("Names", names, (Names) argument);
        } else if (argument instanceof Named) {
            String name = ((Named) argument).name;
            if (named.containsKey(name) || name.equals("$")) {
                throw new IllegalArgumentException("cannot call " + method + ": the name \"" + name + "\" is invalid, or is used twice");
            }
            named.put(name, value);
        } else {
            positional.add(argument);
        }
    }

    private <T> T only(String kind, T earlier, T argument) {
        if (earlier != null) {
            throw new IllegalArgumentException("cannot call " + method + ": a call takes at most one " + kind);
        }
        return argument;
    }
}
