// Methods of interfaces that have a body. A proxy overrides them like all others.
private static class Bodies
{
    private static readonly ConcurrentDictionary<Type, string> Defects = new ConcurrentDictionary<Type, string>();

    // Returns null unless an interface implements a method of its base. A proxy does not learn of such a body.
    public static string DefectOf(Type type)
    {
        return Defects.GetOrAdd(type, own => new[] { own }.Concat(own.GetInterfaces())
            .SelectMany(one => one.GetMethods(BindingFlags.NonPublic | BindingFlags.Instance)).Where(method => method.IsFinal && !method.IsAbstract)
            .Select(method => method.DeclaringType.Name + ": it has a body for " + method.Name + "; move the body to that interface").FirstOrDefault());
    }

#if NET
    // Returns a function of the proxy and the arguments. Only IL can call a virtual method without its override.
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
