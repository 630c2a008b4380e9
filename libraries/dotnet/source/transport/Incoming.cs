// Takes the bytes of a reply as they arrive.
private abstract class Incoming
{
    // The caller's stream, or null.
    public Stream Sink { get; protected set; }

    // Where the socket can write the next bytes directly. Empty if they must go through AddAsync.
    public Block Room { get; protected set; }

    public abstract Task AddAsync(byte[] bytes, int offset, int count, Transfer transfer);

    // Counts the bytes that have arrived in Room.
    public virtual void Advance(int count)
    {
    }

    public virtual bool HasRoomFor(long count)
    {
        return true;
    }

    // Returns null unless the caller wants an array.
    public virtual byte[] Whole()
    {
        return null;
    }
}

private sealed class ArrayReply : Incoming
{
    private readonly List<byte[]> _pieces = new List<byte[]>(1);
    private int _count;

    public override Task AddAsync(byte[] bytes, int offset, int count, Transfer transfer)
    {
        _pieces.Add(Slice(bytes, offset, count));
        _count += count;
        return Task.CompletedTask;
    }

    public override bool HasRoomFor(long count)
    {
        return count <= MaxReplyBytes - _count;
    }

    public override byte[] Whole()
    {
        return Join(_pieces, _count);
    }
}

private sealed class StreamReply : Incoming
{
    public StreamReply(Stream sink)
    {
        Sink = sink;
    }

    public override Task AddAsync(byte[] bytes, int offset, int count, Transfer transfer)
    {
        return transfer.WriteAsync(Sink, bytes, offset, count);
    }
}
