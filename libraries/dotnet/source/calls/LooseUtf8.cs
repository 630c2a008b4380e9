// UTF-8 in which a lone surrogate has three bytes, as with Python's surrogatepass.
private static class LooseUtf8
{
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
                bytes[at++] = 0xED;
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
        try
        {
            for (var at = start; at + 2 < end; at++)
            {
                if (bytes[at] == 0xED && (bytes[at + 1] & 0xE0) == 0xA0 && (bytes[at + 2] & 0xC0) == 0x80)
                {
                    text = (text ?? new StringBuilder()).Append(Strict.GetString(bytes, start, at - start));
                    text.Append((char)(0xD000 | ((bytes[at + 1] & 0x3F) << 6) | (bytes[at + 2] & 0x3F)));
                    start = at + 3;
                }
            }

            var rest = Strict.GetString(bytes, start, end - start);
            return text == null ? rest : text.Append(rest).ToString();
        }
        catch (DecoderFallbackException)
        {
            throw InvalidReply("its text is not UTF-8");
        }
    }
}
