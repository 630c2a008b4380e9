// One line of the server's list, such as "Doc.render(int page, double[4] box) -> bytes" in C, or "render(page, *, dpi=...)" in Python.
private sealed class Signature
{
    public readonly string Text;
    public readonly string Owner; // Empty for a method of the server itself.
    public readonly string Name;
    public readonly List<Parameter> Parameters = new List<Parameter>();
    public readonly bool TakesMore;
    public readonly Shape Result; // Null if the server does not say.

    public Signature(string text)
    {
        var parts = Regex.Match(text, @"\A\s*(?:(\w+)\s*\.\s*)?([^\s(]+)\s*\(([^)]*)\)\s*(?:->(.*))?", RegexOptions.Singleline).Groups;
        var needsName = false;
        Text = text;
        Owner = parts[1].Value;
        Name = parts[2].Value;
        Result = parts[4].Success ? new Shape(parts[4].Value) : null;
        foreach (var word in parts[3].Value.Split(',').Select(one => one.Trim()).Where(one => one.Length > 0 && one != "/"))
        {
            needsName |= word[0] == '*';
            TakesMore |= word == "..." || Regex.IsMatch(word, @"\A\*\w");
            if (word[0] != '*' && word != "...")
            {
                Parameters.Add(new Parameter(word, needsName));
            }
        }
    }
}

// A parameter, or a field of a record.
private sealed class Parameter
{
    public readonly string Name;
    public readonly Shape Shape; // Null in Python.
    public readonly bool IsOptional;
    public readonly bool NeedsName;

    public Parameter(string text, bool needsName)
    {
        var parts = Regex.Match(text, @"\A(.*?)(\w+)\s*((?:\[[^\]]*\]\s*)*)(=.*)?\z", RegexOptions.Singleline).Groups;
        Name = parts[2].Value;
        Shape = parts[1].Length == 0 ? null : new Shape(parts[1].Value + parts[3].Value);
        IsOptional = parts[4].Success || (Shape != null && Shape.Kind == "?");
        NeedsName = needsName;
    }
}

// A type of a C server.
private sealed class Shape
{
    public readonly string Text;
    public readonly string Kind; // The name of a type, or "[]" for a list, "<>" for a map and "?" for an optional value.
    public readonly Shape Item;

    public Shape(string text)
    {
        Text = Kind = Regex.Replace(text, @"\s", "");
        var outer = Regex.Match(Text, @"\A(?:(?<item>.+)(?:\[\w*\]|\?)|map<(?<item>.+)>)\z");
        if (outer.Success)
        {
            var last = Text[Text.Length - 1];
            Kind = last == ']' ? "[]" : last == '?' ? "?" : "<>";
            Item = new Shape(outer.Groups["item"].Value);
        }
    }
}
