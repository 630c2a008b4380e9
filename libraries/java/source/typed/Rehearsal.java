/** A block of `later` that calls a fake instead of a server. It encodes each call too, so that it refuses the same arguments. */
private static final class Rehearsal extends Plan {
    private final List<Step> steps = new ArrayList<>();
    private final List<Integer> targets = new ArrayList<>();
    private final List<Object> values = new ArrayList<>(); // The fake, and then the results of the calls that have returned.

    /** A call of a generated interface's main overload. */
    private static final class Step {
        private final Class<?> owner;
        private final String name;
        private final List<?> arguments;

        Step(Class<?> owner, String name, List<?> arguments) {
            this.owner = owner;
            this.name = name;
            this.arguments = arguments;
        }
    }

    Rehearsal(Object fake) {
        super(new Object[0]);
        values.add(fake);
    }

    synchronized Later call(int target, String method, Object[] args, Step step) {
        Later result = super.call(target, method, args, false);
        steps.add(new Step(step.owner, step.name, (List<?>) Copies.freeze(step.arguments)));
        targets.add(target);
        return result;
    }

    @Override
    synchronized Later call(int target, String method, Object[] args, boolean acceptsMembers) {
        throw new UnsupportedOperationException("cannot call " + method + " by name: the block runs against a fake; use its generated method");
    }

    /** Makes the calls of a sealed plan, and throws the first error. */
    synchronized void play() throws IOException {
        for (int i = 0; i < steps.size(); i++) {
            setAnswered(values.size() + 1);
            values.add(Copies.resolve(invoke(values.get(targets.get(i)), steps.get(i))));
        }
    }

    @Override
    synchronized <T> T result(int index, String method, Class<T> type) {
        if (index == 0 || index >= values.size()) {
            return super.result(index, method, type);
        }
        return Converter.convert(values.get(index), type, "the result of " + method);
    }

    private static Object invoke(Object target, Step step) throws IOException {
        Object[] arguments = ((List<?>) Copies.resolve(step.arguments)).toArray();
        Method method = Arrays.stream(step.owner.getMethods())
                .filter(one -> one.getName().equals(step.name) && one.isDefault() && takes(one.getParameterTypes(), arguments))
                .findFirst().orElse(null);
        if (target == null || method == null) {
            String cause = target == null ? "its handle is null" : "an argument has a wrong type";
            throw new Raised("TypeError", "cannot call " + step.name + ": " + cause);
        }
        int last = arguments.length - 1;
        if (last >= 0 && arguments[last] instanceof Optionals) {
            arguments[last] = Copies.options((Optionals) arguments[last], method.getParameterTypes()[last], value -> value);
        }
        try {
            return method.invoke(target, arguments);
        } catch (IllegalAccessException error) {
            throw new IllegalStateException("cannot call " + step.name + ": " + error + "; export its package to the client", error);
        } catch (InvocationTargetException error) {
            if (error.getCause() instanceof IOException) {
                throw (IOException) error.getCause();
            } else if (error.getCause() instanceof Error) {
                throw (Error) error.getCause();
            }
            throw (RuntimeException) error.getCause();
        }
    }

    private static boolean takes(Class<?>[] types, Object[] arguments) {
        boolean fits = types.length == arguments.length;
        for (int i = 0; fits && i < types.length; i++) {
            Class<?> type = Optionals.class.isAssignableFrom(types[i]) ? Optionals.class : Converter.BOXES.getOrDefault(types[i], types[i]);
            fits = arguments[i] == null ? !types[i].isPrimitive() : type.isInstance(arguments[i]);
        }
        return fits;
    }
}
