// A byte range within an array of bytes or numbers, which a socket reads or writes in place.
private struct Block
{
    public readonly Array Items;
    public readonly int Offset;
    public readonly int Count;

    public Block(Array items, int offset, int count)
    {
        Items = items;
        Offset = offset;
        Count = count;
    }

    // The number of bytes up to the next 8-byte boundary. Safe code can pin an array only at the start of an element.
    public int OddBytes
    {
        get { return Items.GetType() == typeof(byte[]) ? 0 : -Offset & (sizeof(long) - 1); }
    }

#if NET
    public Memory<byte> Memory
    {
        get { return (Items.GetType() == typeof(byte[]) ? (byte[])Items : Dtype.OfNumbers(Items.GetType()).View(Items)).Slice(Offset, Count); }
    }
#endif

    // Whether to transfer an array in place. Copying a small one is cheaper than an extra system call, and the streams of .NET Framework accept only
    // byte[].
    public static bool Suits(Array items, int bytes)
    {
#if NET
        return items != null && bytes > PieceBytes;
#else
        return items != null && items.GetType() == typeof(byte[]) && bytes > PieceBytes;
#endif
    }

    public Block Skip(int count)
    {
        return new Block(Items, Offset + count, Count - count);
    }
}

#if NET
private sealed class BytesOf<T> : System.Buffers.MemoryManager<byte>
    where T : struct
{
    private readonly T[] _items;

    public BytesOf(T[] items)
    {
        _items = items;
    }

    public override Span<byte> GetSpan()
    {
        return System.Runtime.InteropServices.MemoryMarshal.AsBytes(_items.AsSpan());
    }

    public override System.Buffers.MemoryHandle Pin(int elementIndex)
    {
        var size = Buffer.ByteLength(_items) / _items.Length;
        if (elementIndex % size != 0)
        {
            throw new NotSupportedException("cannot pin an array within a number");
        }

        return _items.AsMemory(elementIndex / size).Pin();
    }

    public override void Unpin()
    {
        // The handle from Pin belongs to the array itself.
    }

    protected override void Dispose(bool disposing)
    {
    }
}
#endif
