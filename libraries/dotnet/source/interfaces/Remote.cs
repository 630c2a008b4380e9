// The target of a proxy: a Hit's server, or one of its handles.
internal sealed class Remote
{
    public readonly Zhit Hit;
    public readonly Handle Handle; // Null for the server.

    private static readonly ConcurrentDictionary<Type, Func<Remote, object>> Factories = new ConcurrentDictionary<Type, Func<Remote, object>>();

    public Remote(Zhit hit, Handle handle)
    {
        Hit = hit;
        Handle = handle;
    }

    // The name of the handle's type, or an empty text.
    public string Owner
    {
        get { return Handle == null ? "" : Handle.Name; }
    }

    // Null for the server.
    public Lease Lease
    {
        get { return Handle == null ? null : Handle.Lease; }
    }

    public static bool IsInterface(Type type)
    {
        return type.IsInterface && RecordType.IsOfApplication(type);
    }

    public static void RequireInterface(Type type)
    {
        if (!type.IsInterface)
        {
            throw new ArgumentException("cannot call a server through " + type.Name + ": it is not an interface");
        }
    }

    public static object Wrap(Handle handle, Type type)
    {
        var create = Factories.GetOrAdd(type, one => (Func<Remote, object>)Delegate.CreateDelegate(
            typeof(Func<Remote, object>), typeof(Proxy).GetMethod("Create").MakeGenericMethod(one)));
        return create(new Remote(handle.Lease.Hit, handle));
    }

    public Task EndAsync(bool isAsync)
    {
        if (Handle == null)
        {
            return Hit.EndAsync(Ending.Dispose, isAsync);
        }

        Handle.Dispose();
        return Task.CompletedTask;
    }
}

#if NET
#pragma warning disable CA1852 // .NET derives a class from it for each interface.
internal class Proxy : DispatchProxy
#pragma warning restore CA1852
{
    private Remote _remote;
    private Bodies _bodies;

    public static T Create<T>(Remote remote)
        where T : class
    {
        Remote.RequireInterface(typeof(T));
        var proxy = Create<T, Proxy>();
        ((Proxy)(object)proxy)._remote = remote;
        ((Proxy)(object)proxy)._bodies = Bodies.Of(typeof(T));
        return proxy;
    }

    // Returns null for other objects.
    public static Remote RemoteOf(object value)
    {
        return value is Proxy ? ((Proxy)value)._remote : null;
    }

    protected override object Invoke(MethodInfo targetMethod, object[] args)
    {
        var operation = _bodies.OperationFor(targetMethod);
        return operation.Body == null ? operation.Run(_remote, args) : operation.Body.Value(this, args);
    }
}
#else
// .NET Framework has DispatchProxy only in a package.
private sealed class Proxy : RealProxy
{
    private readonly Remote _remote;

    private Proxy(Type type, Remote remote)
        : base(type)
    {
        _remote = remote;
    }

    public static T Create<T>(Remote remote)
        where T : class
    {
        Remote.RequireInterface(typeof(T));
        return (T)new Proxy(typeof(T), remote).GetTransparentProxy();
    }

    // Returns null for other objects.
    public static Remote RemoteOf(object value)
    {
        var proxy = RemotingServices.IsTransparentProxy(value) ? RemotingServices.GetRealProxy(value) as Proxy : null;
        return proxy == null ? null : proxy._remote;
    }

    public override IMessage Invoke(IMessage message)
    {
        var call = (IMethodCallMessage)message;
        var method = (MethodInfo)call.MethodBase;
        var result = method.DeclaringType == typeof(object) ? RunHere(method, call.Args)
            : Bodies.Of(GetProxiedType()).OperationFor(method).Run(_remote, call.Args);
        return new ReturnMessage(result, null, 0, call.LogicalCallContext, call);
    }

    private object RunHere(MethodInfo method, object[] arguments)
    {
        if (method.Name == "Equals")
        {
            return RemoteOf(arguments[0]) == _remote;
        }

        return method.Name == "GetType" ? GetProxiedType() : method.Invoke(_remote, arguments);
    }
}
#endif
