// The block that queues this call, or null. A queued call copies even its arrays, because it is sent after the block has returned.
public QueuedCalls Calls { get; set; }

// Calls the handle that an earlier call of the block returns.
public void AddOf(int index)
{
    _isForResult = true;
    _json.Raw(",\"of\":").Integer(index);
}

// Adds a call as one buffer of `all`, without joining its parts.
public void AddMessage(RequestWriter call)
{
    var line = Dtype.Byte.Take(call.FinishLine(Array.Empty<long>()), true);
    _buffers = _buffers ?? new List<Payload>();
    _buffers.Add(line);
    _buffers.AddRange(call._buffers ?? Enumerable.Empty<Payload>());
    _messageSizes = _messageSizes ?? new List<long>();
    _messageSizes.Add(line.Bytes + call._bufferBytes);
    _bufferBytes += line.Bytes + call._bufferBytes;
    if (_bufferBytes > MaxBufferBytes || _messageSizes.Count > MaxBuffers)
    {
        throw new ArgumentException(
            "cannot run later: a block has at most " + MaxBuffers + " calls (MaxBuffers) with " + MaxBufferBytes + " bytes (MaxBufferBytes); use Call");
    }
}

private void WriteResult(Placeholder placeholder)
{
    if (placeholder.Calls != Calls)
    {
        throw Refusal("a placeholder is valid only in its own block; pass the result of its Get");
    }

    if (placeholder.Index == 0)
    {
        throw Refusal("it stands for the server, not for a handle");
    }

    Begin("result").Integer(placeholder.Index).Raw("}");
}
