private static ArraySegment<byte> Frame(char type, byte[] payload)
{
    var frame = new byte[HeadBytes + payload.Length];
    WriteHead(frame, type, payload.Length);
    Buffer.BlockCopy(payload, 0, frame, HeadBytes, payload.Length);
    return new ArraySegment<byte>(frame);
}

private static void WriteHead(byte[] frame, char type, int length)
{
    frame[0] = (byte)type;
    for (var i = 1; i < HeadBytes; i++)
    {
        frame[i] = unchecked((byte)(length >> (8 * (HeadBytes - 1 - i))));
    }
}

private static byte[] Slice(byte[] bytes, int offset, int count)
{
    var slice = new byte[count];
    Buffer.BlockCopy(bytes, offset, slice, 0, count);
    return slice;
}

private static byte[] Join(List<byte[]> pieces, int count)
{
    if (pieces.Count == 1)
    {
        return pieces[0];
    }

    var whole = new byte[count];
    var at = 0;
    foreach (var piece in pieces)
    {
        Buffer.BlockCopy(piece, 0, whole, at, piece.Length);
        at += piece.Length;
    }

    return whole;
}
