// A type of the server.
private sealed class Shape
{
    public readonly string Text;
    public readonly string Kind; // The name of a type, "[]" for a list, "?" for an optional value, or a name with "<>", such as "map<>".
    public readonly Shape[] Items = Array.Empty<Shape>();

    public Shape(string text, int depth = 0)
    {
        if (depth > MaxDepth)
        {
            throw InvalidReply("a type is nested more than " + MaxDepth + " deep (MaxDepth)");
        }

        Text = Kind = Regex.Replace(text, @"\s", "");
        var outer = Regex.Match(Text, @"\A(?:(?<items>.+)(?:\[\w*\]|\?)|(?<name>\w+)<(?<items>.+)>)\z");
        if (outer.Success)
        {
            var last = Text[Text.Length - 1];
            Kind = last == ']' ? "[]" : last == '?' ? "?" : outer.Groups["name"].Value + "<>";
            Items = Split(outer.Groups["items"].Value).Select(item => new Shape(item, depth + 1)).ToArray();
        }
    }

    public Shape Item
    {
        get { return Items[Items.Length - 1]; }
    }

    public Shape WithoutOption
    {
        get { return Kind == "?" ? Item.WithoutOption : this; }
    }

    public bool IsNumber
    {
        get { return Kind == "double" || Kind == "float" || Kind == "int" || Kind == "int64" || Kind == "int16" || Kind == "uint8"; }
    }

    private static IEnumerable<string> Split(string list)
    {
        int start = 0, depth = 0;
        for (var i = 0; i < list.Length; i++)
        {
            depth += list[i] == '<' ? 1 : list[i] == '>' ? -1 : 0;
            if (list[i] == ',' && depth == 0)
            {
                yield return list.Substring(start, i - start);
                start = i + 1;
            }
        }

        yield return list.Substring(start);
    }
}
