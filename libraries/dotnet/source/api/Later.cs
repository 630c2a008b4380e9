/// <summary>Runs a block of calls as this whole Hit, in one request. It commits if every call returns, and throws the first error otherwise.</summary>
/// <typeparam name="T">The block's result, usually one or several placeholders.</typeparam>
/// <param name="block">Receives the server's placeholder and queues calls. It must not be asynchronous. If it throws, nothing is sent.</param>
/// <param name="arguments">The arguments of a Python class, as for <see cref="Open"/>. A <see cref="CancellationToken"/> covers all calls.</param>
/// <returns>What the block returned. Read each result with <see cref="Placeholder.Get{T}"/>.</returns>
/// <exception cref="Raised">A call or the cleanup has failed. If both have, <c>Data["Zhit.CloseError"]</c> is the cleanup's error.</exception>
/// <exception cref="InvalidOperationException">This Hit is a session, or has already been used.</exception>
/// <remarks>It closes the Hit, and also has the errors of <see cref="Call(string, object[])"/>.</remarks>
public T Later<T>(Func<Placeholder, T> block, params object[] arguments)
{
    return RunBlockAsync(Synchronous(block), arguments, false).GetAwaiter().GetResult();
}

/// <summary>Like <see cref="Later{T}"/>, for a block without a result.</summary>
/// <param name="block">As for <see cref="Later{T}"/>.</param>
/// <param name="arguments">As for <see cref="Later{T}"/>.</param>
public void Later(Action<Placeholder> block, params object[] arguments)
{
    Later(WithResult(Synchronous(block)), arguments);
}

/// <summary>Like <see cref="Later{T}"/>, but blocks no thread. The block itself is still synchronous, and runs at once.</summary>
/// <typeparam name="T">The block's result.</typeparam>
/// <param name="block">As for <see cref="Later{T}"/>.</param>
/// <param name="arguments">As for <see cref="Later{T}"/>.</param>
/// <returns>What the block returned.</returns>
public Task<T> LaterAsync<T>(Func<Placeholder, T> block, params object[] arguments)
{
    return RunBlockAsync(Synchronous(block), arguments, true);
}

/// <summary>Like <see cref="LaterAsync{T}"/>, for a block without a result.</summary>
/// <param name="block">As for <see cref="Later{T}"/>.</param>
/// <param name="arguments">As for <see cref="Later{T}"/>.</param>
/// <returns>A task that ends when the Hit has ended.</returns>
public Task LaterAsync(Action<Placeholder> block, params object[] arguments)
{
    return LaterAsync(WithResult(Synchronous(block)), arguments);
}
