// Finds and calls an interface's default implementations, which a proxy intercepts like any other method.
private sealed class Bodies
{
    private static readonly ConcurrentDictionary<Type, Bodies> Known = new ConcurrentDictionary<Type, Bodies>();

    private readonly ConcurrentDictionary<MethodInfo, Operation> _operations = new ConcurrentDictionary<MethodInfo, Operation>();
    private readonly MethodInfo[] _overrides; // Each implements a method of a base. The most derived ones come first.

    private Bodies(Type type)
    {
        _overrides = new[] { type }.Concat(type.GetInterfaces()).OrderByDescending(one => one.GetInterfaces().Length)
            .SelectMany(one => one.GetMethods(BindingFlags.NonPublic | BindingFlags.Instance)).Where(method => method.IsFinal).ToArray();
    }

    public static Bodies Of(Type type)
    {
        return Known.GetOrAdd(type, one => new Bodies(one));
    }

    // A proxy gets the method of the base, even if a derived interface implements it.
    public Operation OperationFor(MethodInfo method)
    {
        return _overrides.Length == 0 ? Operation.Of(method) : _operations.GetOrAdd(method, Resolve);
    }

    // Reflection has no map for interfaces, so this relies on the compiler's names, such as "Shop.IBase<T>.Show".
    private static bool Implements(MethodInfo body, MethodInfo method)
    {
        var name = "." + method.DeclaringType.Name.Split('`')[0] + "." + method.Name;
        return ("." + Regex.Replace(body.Name, ".*::|<.*>", "")).EndsWith(name, StringComparison.Ordinal)
            && body.DeclaringType.GetInterfaces().Contains(method.DeclaringType) && TypesOf(body).SequenceEqual(TypesOf(method));
    }

    // Each generic method has type parameters of its own, so they count as equal.
    private static IEnumerable<Type> TypesOf(MethodInfo method)
    {
        var open = method.IsGenericMethod ? method.GetGenericMethodDefinition() : method;
        return open.GetGenericArguments().Concat(new[] { open.ReturnType }).Concat(open.GetParameters().Select(one => one.ParameterType))
            .Select(type => type.ContainsGenericParameters ? null : type);
    }

    // Dispose ignores a body, because only the client can release the handle or the Hit.
    private Operation Resolve(MethodInfo method)
    {
        var body = Array.Find(_overrides, one => Implements(one, method));
        if (body == null || body.IsAbstract || Operation.Of(method).IsDispose)
        {
            return Operation.Of(method);
        }

        return Operation.Of(method.IsGenericMethod && !method.IsGenericMethodDefinition ? body.MakeGenericMethod(method.GetGenericArguments()) : body);
    }

#if NET
    // Returns a delegate that runs the default implementation on a proxy. Only IL can make the non-virtual call that this needs.
    public static Func<object, object[], object> Compile(MethodInfo method)
    {
        var caller = new DynamicMethod(method.Name, typeof(object), new[] { typeof(object), typeof(object[]) }, method.Module, true);
        var code = caller.GetILGenerator();
        code.Emit(OpCodes.Ldarg_0);
        code.Emit(OpCodes.Castclass, method.DeclaringType);
        foreach (var parameter in method.GetParameters())
        {
            code.Emit(OpCodes.Ldarg_1);
            code.Emit(OpCodes.Ldc_I4, parameter.Position);
            code.Emit(OpCodes.Ldelem_Ref);
            code.Emit(OpCodes.Unbox_Any, parameter.ParameterType);
        }

        code.Emit(OpCodes.Call, method);
        if (method.ReturnType == typeof(void))
        {
            code.Emit(OpCodes.Ldnull);
        }
        else
        {
            code.Emit(OpCodes.Box, method.ReturnType);
        }

        code.Emit(OpCodes.Ret);
        return caller.CreateDelegate<Func<object, object[], object>>();
    }
#endif
}
