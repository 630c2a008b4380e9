/// <summary>
/// Opens the instance, runs your code and closes the Hit, like Python's <c>with</c>. If the class has <c>__exit__</c>, a normal end commits
/// or throws. An exception rolls back, and passes unchanged.
/// </summary>
/// <typeparam name="T">The block's result.</typeparam>
/// <param name="block">Makes the calls. It must not be asynchronous.</param>
/// <param name="arguments">The arguments of a Python class, as for <see cref="Open"/>. A resumed session already has its instance, and takes none.</param>
/// <returns>What the block returned.</returns>
/// <exception cref="Lost">The Hit ended before it could commit, or its last call timed out, was cancelled or is still running.</exception>
/// <exception cref="InvalidOperationException">The Hit has a ttl, and resumes a session or has a class with <c>__exit__</c>.</exception>
/// <remarks>It also has the errors of <see cref="Open"/> and <see cref="Close"/>.</remarks>
public T With<T>(Func<T> block, params object[] arguments)
{
    RequireSynchronous(block, typeof(T));
    var mustOpen = BeginWith(arguments);
    T result;
    try
    {
        if (mustOpen)
        {
            Open(arguments);
        }

        result = NotTask(block());
        CommitAsync(false).GetAwaiter().GetResult();
    }
    catch
    {
        EndAsync(Ending.Thrown, false).GetAwaiter().GetResult();
        throw;
    }

    Close();
    return result;
}

/// <summary>Like <see cref="With{T}"/>, for a block without a result.</summary>
/// <param name="block">As for <see cref="With{T}"/>.</param>
/// <param name="arguments">As for <see cref="With{T}"/>.</param>
public void With(Action block, params object[] arguments)
{
    RequireSynchronous(block, typeof(void));
    With(
        () =>
        {
            block();
            return true;
        },
        arguments);
}

/// <summary>Like <see cref="With{T}"/>, for an asynchronous block. It blocks no thread.</summary>
/// <typeparam name="T">The block's result.</typeparam>
/// <param name="block">Makes the calls, and awaits them all.</param>
/// <param name="arguments">As for <see cref="With{T}"/>.</param>
/// <returns>What the block returned.</returns>
public Task<T> WithAsync<T>(Func<Task<T>> block, params object[] arguments)
{
    return RunWithAsync(NotNull(block, "block"), arguments);
}

/// <summary>Like <see cref="WithAsync{T}"/>, for a block without a result.</summary>
/// <param name="block">As for <see cref="WithAsync{T}"/>.</param>
/// <param name="arguments">As for <see cref="With{T}"/>.</param>
/// <returns>A task that ends when the Hit has ended.</returns>
public Task WithAsync(Func<Task> block, params object[] arguments)
{
    NotNull(block, "block");
    return RunWithAsync(
        async () =>
        {
            await block().ConfigureAwait(false);
            return true;
        },
        arguments);
}
