private static Block Frame(char type, byte[] payload)
{
    var frame = new byte[HeadBytes + payload.Length];
    WriteHead(frame, type, payload.Length);
    Buffer.BlockCopy(payload, 0, frame, HeadBytes, payload.Length);
    return new Block(frame, 0, frame.Length);
}

private static void WriteHead(byte[] frame, char type, int length)
{
    frame[0] = (byte)type;
    for (var i = 1; i < HeadBytes; i++)
    {
        frame[i] = unchecked((byte)(length >> (8 * (HeadBytes - 1 - i))));
    }
}

// The caller must fill the whole array before anybody reads it.
private static T[] Uncleared<T>(int count)
{
#if NET
    return GC.AllocateUninitializedArray<T>(count);
#else
    return new T[count];
#endif
}

private static byte[] Slice(byte[] bytes, int offset, int count)
{
    var slice = Uncleared<byte>(count);
    Buffer.BlockCopy(bytes, offset, slice, 0, count);
    return slice;
}

private static byte[] Join(List<byte[]> pieces, int count)
{
    if (pieces.Count == 1)
    {
        return pieces[0];
    }

    var whole = Uncleared<byte>(count);
    var at = 0;
    foreach (var piece in pieces)
    {
        Buffer.BlockCopy(piece, 0, whole, at, piece.Length);
        at += piece.Length;
    }

    return whole;
}
