// Turns a server's names into .NET identifiers that are unique within one scope.
private sealed class Identifiers
{
    private static readonly HashSet<string> Keywords = new HashSet<string>((
        "abstract as base bool break byte case catch char checked class const continue decimal default delegate do double else enum event "
        + "explicit extern false finally fixed float for foreach goto if implicit in int interface internal is lock long namespace new null "
        + "object operator out override params private protected public readonly ref return sbyte sealed short sizeof stackalloc static "
        + "string struct switch this throw true try typeof uint ulong unchecked unsafe ushort using virtual void volatile while").Split(' '));

    private readonly HashSet<string> _taken;

    public Identifiers(params string[] reserved)
    {
        _taken = new HashSet<string>(reserved);
    }

    public static Identifiers ForMembersOf(string type)
    {
        const string OfEachRecord = " Clone Deconstruct EqualityContract Equals Finalize GetHashCode GetType MemberwiseClone PrintMembers ReferenceEquals ToString";
        return new Identifiers((type + OfEachRecord).Split(' '));
    }

    public static string Pascal(string name)
    {
        var words = Regex.Split(name, @"[^\p{L}\p{Nd}]+").Where(word => word.Length > 0);
        var text = string.Concat(words.Select(word => char.ToUpperInvariant(word[0]) + (word.Any(char.IsLower) ? word : word.ToLowerInvariant()).Substring(1)));
        return text.Length > 0 && char.IsLetter(text[0]) ? text : "N" + text;
    }

    public static string Camel(string identifier)
    {
        return char.ToLowerInvariant(identifier[0]) + identifier.Substring(1);
    }

    public static string Escape(string identifier)
    {
        return Keywords.Contains(identifier) ? "@" + identifier : identifier;
    }

    public bool Has(string identifier)
    {
        return _taken.Contains(identifier);
    }

    public string Take(string stem, string suffix = "")
    {
        var identifier = stem + suffix;
        for (var count = 2; !_taken.Add(identifier); count++)
        {
            identifier = stem + count + suffix;
        }

        return identifier;
    }
}
