/// <summary>Sends a request, and returns its reply.</summary>
/// <param name="request">The bytes of the request.</param>
/// <returns>The whole reply.</returns>
/// <exception cref="Failed">This request has failed. The Hit goes on.</exception>
/// <exception cref="Busy">No slot was free in time.</exception>
/// <exception cref="Lost">The Hit has ended.</exception>
/// <exception cref="IOException">An address is invalid, or none answers.</exception>
public byte[] Ask(byte[] request)
{
    // AskWith has its own name, because `var ask = hit.Ask` would not compile if Ask had overloads.
    return AskWith(request, null, CancellationToken.None);
}

/// <summary>Like <see cref="AskWith(byte[], IProgress{Progress}, CancellationToken)"/>, without progress.</summary>
/// <param name="request">The bytes of the request.</param>
/// <param name="cancellationToken">Asks the server to stop.</param>
/// <returns>The whole reply.</returns>
public byte[] AskWith(byte[] request, CancellationToken cancellationToken)
{
    return AskWith(request, null, cancellationToken);
}

/// <summary>Sends a request that can be cancelled, and returns its reply. See <see cref="Ask(byte[])"/> for its errors.</summary>
/// <param name="request">The bytes of the request.</param>
/// <param name="progress">Gets the server's reports of progress, or is null.</param>
/// <param name="cancellationToken">Asks the server to stop. If the server replies nevertheless, the call returns this reply.</param>
/// <returns>The whole reply.</returns>
/// <exception cref="OperationCanceledException">
/// The request was cancelled. The Hit goes on, unless this took longer than <see cref="CancelMilliseconds"/>, or a large first
/// request was still being sent.
/// </exception>
public byte[] AskWith(byte[] request, IProgress<Progress> progress, CancellationToken cancellationToken = default(CancellationToken))
{
    return RunRawAsync(new Transfer(NotNull(request, "request"), progress, false, cancellationToken)).GetAwaiter().GetResult();
}

/// <summary>Sends a request in pieces, and writes its reply to a stream as it arrives. If a stream throws, the Hit ends.</summary>
/// <param name="request">Is read to its end on another thread once the Hit has its slot, and stays open.</param>
/// <param name="reply">Gets the reply, and stays open. After an exception, its bytes are invalid.</param>
/// <param name="progress">Gets the server's reports of progress, or is null.</param>
/// <param name="cancellationToken">As for <see cref="AskWith(byte[], IProgress{Progress}, CancellationToken)"/>.</param>
public void AskStream(
    Stream request, Stream reply, IProgress<Progress> progress = null, CancellationToken cancellationToken = default(CancellationToken))
{
    RunRawAsync(new Transfer(NotNull(request, "request"), NotNull(reply, "reply"), progress, false, cancellationToken)).GetAwaiter().GetResult();
}

/// <summary>Like <see cref="Ask(byte[])"/>, but blocks no thread.</summary>
/// <param name="request">The bytes of the request.</param>
/// <param name="cancellationToken">As for <see cref="AskWith(byte[], IProgress{Progress}, CancellationToken)"/>.</param>
/// <returns>The whole reply.</returns>
public Task<byte[]> AskAsync(byte[] request, CancellationToken cancellationToken = default(CancellationToken))
{
    return AskAsync(request, null, cancellationToken);
}

/// <summary>Like <see cref="AskWith(byte[], IProgress{Progress}, CancellationToken)"/>, but blocks no thread.</summary>
/// <param name="request">The bytes of the request.</param>
/// <param name="progress">Gets the server's reports of progress, or is null.</param>
/// <param name="cancellationToken">Asks the server to stop.</param>
/// <returns>The whole reply.</returns>
public Task<byte[]> AskAsync(byte[] request, IProgress<Progress> progress, CancellationToken cancellationToken = default(CancellationToken))
{
    return RunRawAsync(new Transfer(NotNull(request, "request"), progress, true, cancellationToken));
}

/// <summary>Like <see cref="AskStream(Stream, Stream, IProgress{Progress}, CancellationToken)"/>, but blocks no thread.</summary>
/// <param name="request">Is read to its end once the Hit has its slot, and stays open.</param>
/// <param name="reply">Gets the reply, and stays open. After an exception, its bytes are invalid.</param>
/// <param name="progress">Gets the server's reports of progress, or is null.</param>
/// <param name="cancellationToken">Asks the server to stop.</param>
/// <returns>A task that ends with the reply.</returns>
public Task AskAsync(
    Stream request, Stream reply, IProgress<Progress> progress = null, CancellationToken cancellationToken = default(CancellationToken))
{
    return RunRawAsync(new Transfer(NotNull(request, "request"), NotNull(reply, "reply"), progress, true, cancellationToken));
}
