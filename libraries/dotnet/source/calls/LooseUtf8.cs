// UTF-8 in which a lone surrogate has three bytes, as with Python's surrogatepass.
private static class LooseUtf8
{
    private const byte Lead = 0xED; // The first byte of each surrogate.

    private static readonly UTF8Encoding Strict = new UTF8Encoding(false, true);

    public static byte[] Encode(string text)
    {
        var bytes = Encoding.UTF8.GetBytes(text); // The replacement of a lone surrogate also has three bytes.
        for (int i = 0, at = 0; i < text.Length && bytes.Length > text.Length; i++)
        {
            var letter = text[i];
            if (char.IsSurrogatePair(text, i))
            {
                i++;
                at += 4;
            }
            else if (char.IsSurrogate(letter))
            {
                bytes[at++] = Lead;
                bytes[at++] = (byte)(0x80 | ((letter >> 6) & 0x3F));
                bytes[at++] = (byte)(0x80 | (letter & 0x3F));
            }
            else
            {
                at += letter < 0x80 ? 1 : letter < 0x800 ? 2 : 3;
            }
        }

        return bytes;
    }

    public static string Decode(byte[] bytes, int start, int count)
    {
        StringBuilder text = null;
        var end = start + count;
        for (var at = Array.IndexOf(bytes, Lead, start, count); at >= 0 && at + 2 < end; at = Array.IndexOf(bytes, Lead, at + 1, end - at - 1))
        {
            if ((bytes[at + 1] & 0xE0) == 0xA0 && (bytes[at + 2] & 0xC0) == 0x80)
            {
                text = (text ?? new StringBuilder()).Append(DecodeStrictly(bytes, start, at - start));
                text.Append((char)(0xD000 | ((bytes[at + 1] & 0x3F) << 6) | (bytes[at + 2] & 0x3F)));
                start = at + 3;
            }
        }

        var rest = DecodeStrictly(bytes, start, end - start);
        return text == null ? rest : text.Append(rest).ToString();
    }

    public static string DecodeStrictly(byte[] bytes, int start, int count)
    {
        try
        {
            return Strict.GetString(bytes, start, count);
        }
        catch (DecoderFallbackException)
        {
            throw InvalidReply("its text is not UTF-8");
        }
    }
}
