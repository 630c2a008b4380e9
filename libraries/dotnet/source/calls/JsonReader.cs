// Parses the line of a reply into null, bool, long, ulong, double, string, List<object> and Dictionary<string, object>.
private struct JsonReader
{
    private const int MaxLineDepth = (3 * MaxDepth) + 10; // A marker needs up to three levels of brackets.
    private const int SafeDigits = 18; // This many digits always fit into a long.
    private const int RecentKeys = 127;
    private const int ShortLineBytes = 1024; // Shorter lines repeat too few keys to be worth caching them.

    private readonly byte[] _bytes;
    private readonly int _start;
    private readonly int _end;
    private int _at;
    private readonly string[] _keys; // Recent keys, by their hash. Null for a short line.

    private JsonReader(byte[] bytes, int start, int count)
    {
        _bytes = bytes;
        _start = _at = start;
        _end = start + count;
        _keys = count > ShortLineBytes ? new string[RecentKeys] : null;
    }

    private int Current
    {
        get { return _at < _end ? _bytes[_at] : -1; }
    }

    public static Dictionary<string, object> ReadLine(byte[] bytes, int start, int count)
    {
        var reader = new JsonReader(bytes, start, count);
        reader.Expect('{');
        var line = reader.ReadObject(1);
        reader.SkipSpace();
        if (reader.Current >= 0)
        {
            throw reader.Unexpected();
        }

        return line;
    }

    private object Read(int depth)
    {
        if (depth > MaxLineDepth)
        {
            throw InvalidReply("it has more than " + MaxLineDepth + " levels of brackets");
        }

        SkipSpace();
        switch (Current)
        {
            case '{':
                _at++;
                return ReadObject(depth + 1);
            case '[':
                _at++;
                return ReadArray(depth + 1);
            case '"':
                return ReadText();
            case 't':
                return ReadWord("true", true);
            case 'f':
                return ReadWord("false", false);
            case 'n':
                return ReadWord("null", null);
            default:
                return ReadNumber();
        }
    }

    private Dictionary<string, object> ReadObject(int depth)
    {
        var members = new Dictionary<string, object>();
        for (var isFirst = true; HasItem('}', isFirst); isFirst = false)
        {
            var key = _keys == null ? ReadText() : ReadKey();
            Expect(':');
            members[key] = Read(depth);
        }

        return members;
    }

    private List<object> ReadArray(int depth)
    {
        var items = new List<object>();
        while (HasItem(']', items.Count == 0))
        {
            items.Add(Read(depth));
        }

        return items;
    }

    // Reads the closing bracket, or else the comma before the next item.
    private bool HasItem(char closing, bool isFirst)
    {
        SkipSpace();
        if (Skip(closing))
        {
            return false;
        }

        if (!isFirst)
        {
            Expect(',');
        }

        return true;
    }

    private object ReadWord(string word, object value)
    {
        foreach (var letter in word)
        {
            if (!Skip(letter))
            {
                throw Unexpected();
            }
        }

        return value;
    }

    // Reads a key, reusing a cached string if it is plain ASCII, because the records in a list repeat their keys.
    private string ReadKey()
    {
        SkipSpace();
        var start = _at + 1;
        var end = start;
        uint hash = 0;
        while (end < _end && _bytes[end] > '"' && _bytes[end] <= '~' && _bytes[end] != '\\')
        {
            hash = unchecked((31 * hash) + _bytes[end++]);
        }

        var key = _keys[hash % RecentKeys];
        var isSame = key != null && key.Length == end - start && Current == '"' && end < _end && _bytes[end] == '"';
        for (var i = 0; isSame && i < key.Length; i++)
        {
            isSame = key[i] == _bytes[start + i];
        }

        if (!isSame)
        {
            return _keys[hash % RecentKeys] = ReadText();
        }

        _at = end + 1;
        return key;
    }

    private string ReadText()
    {
        Expect('"');
        var run = ReadUnescaped();
        if (Skip('"'))
        {
            return run;
        }

        var text = new StringBuilder(run);
        while (Skip('\\'))
        {
            text.Append(ReadEscape()).Append(ReadUnescaped());
        }

        if (!Skip('"'))
        {
            throw Unexpected();
        }

        return text.ToString();
    }

    private string ReadUnescaped()
    {
        var start = _at;
        var at = start;
        while (at < _end && _bytes[at] >= ' ' && _bytes[at] != '"' && _bytes[at] != '\\')
        {
            at++;
        }

        _at = at;
        return LooseUtf8.Decode(_bytes, start, _at - start);
    }

    private char ReadEscape()
    {
        if (!Skip('u'))
        {
            return "\"\\/\b\f\n\r\t"[ReadOneOf("\"\\/bfnrt")];
        }

        var code = 0;
        for (var i = 0; i < 4; i++)
        {
            var digit = ReadOneOf("0123456789abcdefABCDEF");
            code = (16 * code) + (digit < 16 ? digit : digit - 6);
        }

        return (char)code;
    }

    private int ReadOneOf(string letters)
    {
        var index = Current < 0 ? -1 : letters.IndexOf((char)Current);
        if (index < 0)
        {
            throw Unexpected();
        }

        _at++;
        return index;
    }

    private object ReadNumber()
    {
        var isNegative = Skip('-');
        var start = _at;
        var size = ReadDigits();
        var endOfInteger = _at;
        if (Skip('.'))
        {
            ReadDigits();
        }

        if (Skip('e') || Skip('E'))
        {
            _at += Current == '+' || Current == '-' ? 1 : 0;
            ReadDigits();
        }

        if (_at == endOfInteger && _at - start <= SafeDigits)
        {
            return isNegative ? -size : size;
        }

        object number = null;
        double real;
        if (_at == endOfInteger)
        {
            number = ParseInteger(isNegative, Encoding.ASCII.GetString(_bytes, start, _at - start), NumberStyles.None);
        }
        else if (TryParseReal(start, out real) && !double.IsInfinity(real))
        {
            number = isNegative ? -real : real; // Mono would parse -0.0 as 0.
        }

        if (number == null)
        {
            throw InvalidReply("the number at byte " + (start - _start) + " is too large");
        }

        return number;
    }

    private bool TryParseReal(int start, out double real)
    {
#if NET
        int length;
        return System.Buffers.Text.Utf8Parser.TryParse(new ReadOnlySpan<byte>(_bytes, start, _at - start), out real, out length);
#else
        real = ExactDouble.Parse(Encoding.ASCII.GetString(_bytes, start, _at - start));
        return true;
#endif
    }

    // Returns the value of the digits, which is right for up to SafeDigits.
    private long ReadDigits()
    {
        var start = _at;
        long value = 0;
        while (Current >= '0' && Current <= '9')
        {
            value = unchecked((10 * value) + (_bytes[_at++] - '0'));
        }

        if (_at == start)
        {
            throw Unexpected();
        }

        return value;
    }

    private void SkipSpace()
    {
        while (Current == ' ' || Current == '\t' || Current == '\r')
        {
            _at++;
        }
    }

    private bool Skip(char letter)
    {
        var isThere = Current == letter;
        _at += isThere ? 1 : 0;
        return isThere;
    }

    private void Expect(char letter)
    {
        SkipSpace();
        if (!Skip(letter))
        {
            throw Unexpected();
        }
    }

    private InvalidDataException Unexpected()
    {
        return InvalidReply("its line is not a JSON object, at byte " + (_at - _start));
    }
}
