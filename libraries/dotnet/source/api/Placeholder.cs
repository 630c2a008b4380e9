/// <summary>Stands for the server, or for the result of a call, in a block of <see cref="Later{T}"/>. There you can call it, or pass it to a call.</summary>
[DebuggerDisplay("{Description,nq}")]
public class Placeholder
{
    internal readonly IQueuedCalls Calls;
    internal readonly int Index; // 0 is the server.

    internal Placeholder(IQueuedCalls calls, int index)
    {
        Calls = calls;
        Index = index;
    }

    /// <summary>Gets the result, like <see cref="Get()"/>. Serialisers read it too, so they throw within the block.</summary>
    public object Value
    {
        get { return Get(); }
    }

    internal string Description
    {
        get { return Index == 0 ? "the placeholder of the server" : "the placeholder of " + Calls.NameOf(Index); }
    }

    /// <summary>Lets a typed call take any value that contains placeholders, such as a list that you have built in a loop.</summary>
    /// <typeparam name="T">The type that the parameter or field needs.</typeparam>
    /// <param name="value">An argument as for <see cref="Call"/>. It is sent as it is.</param>
    /// <returns>Nothing: this method is only a mark in the expression of a typed call.</returns>
    /// <exception cref="InvalidOperationException">It is used anywhere else.</exception>
    public static T Pass<T>(object value)
    {
        throw TypedCall.TooEarly("cannot run Pass: it only marks an argument, item or field; write it within the expression of a typed call");
    }

    /// <summary>Queues a call of the server, or of the handle that this placeholder's call will return.</summary>
    /// <param name="method">The name of the method.</param>
    /// <param name="arguments">Its arguments, which are copied at once. They may contain placeholders, but no stream, progress or token.</param>
    /// <returns>The placeholder of its result.</returns>
    /// <exception cref="InvalidOperationException">The block has already returned.</exception>
    public Placeholder Call(string method, params object[] arguments)
    {
        return new Placeholder(Calls, Calls.Add(Index, NotNull(method, "method"), arguments));
    }

    /// <summary>Gives this placeholder a type, such as the server's interface.</summary>
    /// <typeparam name="T">The interface, or the type of the result.</typeparam>
    /// <returns>A placeholder for the same server or result.</returns>
    public Placeholder<T> As<T>()
    {
        return new Placeholder<T>(Calls, Index);
    }

    /// <summary>Returns the result, once <see cref="Later{T}"/> has ended.</summary>
    /// <returns>As for <see cref="Zhit.Call(string, object[])"/>.</returns>
    /// <exception cref="InvalidOperationException">There is no result. The message says whether the call may have run.</exception>
    public object Get()
    {
        return Get<object>();
    }

    /// <summary>Like <see cref="Get()"/>, and converts the result with <see cref="Zhit.As{T}(object)"/>.</summary>
    /// <typeparam name="T">The type of the result.</typeparam>
    /// <returns>The result.</returns>
    /// <exception cref="InvalidCastException">The result does not fit into this type.</exception>
    public T Get<T>()
    {
        return Calls.ResultOf<T>(Index);
    }

    /// <summary>Describes the placeholder, once its block has returned. For the result, use <see cref="Value"/>.</summary>
    /// <returns>Text that names the call.</returns>
    /// <exception cref="InvalidOperationException">The block is still running, where this text could be mistaken for the result.</exception>
    public override string ToString()
    {
        if (!Calls.IsSealed)
        {
            throw new InvalidOperationException(
                "cannot turn " + Description + " into text: its block has not run yet; pass the placeholder itself, or use With instead of Later");
        }

        return Description;
    }
}

/// <summary>A placeholder with a type. If that is an interface, the compiler checks the calls.</summary>
/// <typeparam name="T">The interface of the server or a handle, or the type of any other result.</typeparam>
public sealed class Placeholder<T> : Placeholder
{
    internal Placeholder(IQueuedCalls calls, int index)
        : base(calls, index)
    {
    }

    /// <summary>Gets the result after the block. Within the block, it can only be an argument of a typed call, or an item or field of one.</summary>
    public new T Value
    {
        get { return Get<T>(); }
    }

    /// <summary>Queues a call of the interface.</summary>
    /// <typeparam name="TResult">The result of the method.</typeparam>
    /// <param name="call">One call, such as <c>s => s.AddLineAsync(order.Value, "tea")</c>. Its arguments are copied at once.</param>
    /// <returns>The placeholder of its result.</returns>
    /// <exception cref="InvalidOperationException">The block has already returned, or an argument computes something from a placeholder.</exception>
    public Placeholder<TResult> Call<TResult>(Expression<Func<T, Task<TResult>>> call)
    {
        return Add<TResult>(call);
    }

#if NET
    /// <inheritdoc cref="Call{TResult}(Expression{Func{T, Task{TResult}}})"/>
    public Placeholder<TResult> Call<TResult>(Expression<Func<T, ValueTask<TResult>>> call)
    {
        return Add<TResult>(call);
    }
#endif

    /// <inheritdoc cref="Call{TResult}(Expression{Func{T, Task{TResult}}})"/>
    public Placeholder<TResult> Call<TResult>(Expression<Func<T, TResult>> call)
    {
        return Add<TResult>(call);
    }

    /// <summary>Queues a call of an asynchronous method without a result.</summary>
    /// <param name="call">One call of the interface.</param>
    /// <returns>A placeholder that tells whether it has run.</returns>
    public Placeholder Call(Expression<Func<T, Task>> call)
    {
        return Add<object>(call);
    }

    /// <summary>Queues a call of a blocking method without a result.</summary>
    /// <param name="call">One call of the interface.</param>
    /// <returns>A placeholder that tells whether it has run.</returns>
    public Placeholder Call(Expression<Action<T>> call)
    {
        return Add<object>(call);
    }

    private Placeholder<TResult> Add<TResult>(LambdaExpression call)
    {
        Remote.RequireInterface(typeof(T));
        return new Placeholder<TResult>(Calls, Calls.Add(Index, NotNull(call, "call"), Target<TResult>.HasFlags));
    }
}
