/// <summary>Stands for the server, or for the result of a call, in a block of <see cref="Later{T}"/>. There it can be used like a handle.</summary>
public sealed class Placeholder
{
    internal readonly IQueuedCalls Calls;
    internal readonly int Index; // 0 is the server.

    internal Placeholder(IQueuedCalls calls, int index)
    {
        Calls = calls;
        Index = index;
    }

    /// <summary>Queues a call of the server, or of the handle that this placeholder's call will return.</summary>
    /// <param name="method">The name of the method.</param>
    /// <param name="arguments">Its arguments, which are copied at once. They may include placeholders, but no stream, progress or token.</param>
    /// <returns>The placeholder of its result.</returns>
    /// <exception cref="InvalidOperationException">The block has already returned.</exception>
    public Placeholder Call(string method, params object[] arguments)
    {
        return Calls.Add(Index, NotNull(method, "method"), arguments);
    }

    /// <summary>Returns the result, once <see cref="Later{T}"/> has ended.</summary>
    /// <returns>As for <see cref="Zhit.Call(string, object[])"/>.</returns>
    /// <exception cref="InvalidOperationException">There is no result. The message says whether the call may have run.</exception>
    public object Get()
    {
        return Get<object>();
    }

    /// <summary>Like <see cref="Get()"/>, and converts the result with <see cref="As{T}(object)"/>.</summary>
    /// <typeparam name="T">The type of the result.</typeparam>
    /// <returns>The result.</returns>
    /// <exception cref="InvalidCastException">The result does not fit into this type.</exception>
    public T Get<T>()
    {
        return Calls.ResultOf<T>(Index);
    }
}
