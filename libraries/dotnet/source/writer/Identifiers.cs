// Turns a server's names into .NET identifiers that are unique within one scope.
private sealed class Identifiers
{
    public const string OriginField = "_zhitOrigin";

    private static readonly HashSet<string> Keywords = new HashSet<string>((
        "abstract as base bool break byte case catch char checked class const continue decimal default delegate do double else enum event "
        + "explicit extern false finally fixed float for foreach goto if implicit in int interface internal is lock long namespace new null "
        + "object operator out override params private protected public readonly ref return sbyte sealed short sizeof stackalloc static "
        + "string struct switch this throw true try typeof uint ulong unchecked unsafe ushort using virtual void volatile while "
        + "__arglist __makeref __reftype __refvalue").Split(' '));

    private readonly HashSet<string> _taken;
    private bool _hasAccessors; // The property X also takes get_X and set_X.

    public Identifiers(params string[] reserved)
    {
        _taken = new HashSet<string>(reserved);
    }

    public static Identifiers ForMembersOf(string type)
    {
        const string OfEachRecord = " Clone Deconstruct EqualityContract Equals Finalize GetHashCode GetType MemberwiseClone PrintMembers ReferenceEquals ToString";
        return new Identifiers((type + OfEachRecord + " " + OriginField).Split(' ')) { _hasAccessors = true };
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

    // Returns an identifier for each of a scope's names. Names that `style` could confuse keep their spelling, and none gets another's exact name.
    // `affix` adds a prefix or suffix: it takes the name and its stem.
    public Dictionary<string, string> TakeAll(IEnumerable<string> all, Func<string, string> style, Func<string, string, string> affix = null)
    {
        affix = affix ?? ((name, stem) => stem);
        var names = all.Distinct().ToList();
        var exact = new HashSet<string>(names);
        var alike = names.ToLookup(name => name.Replace("_", ""), StringComparer.OrdinalIgnoreCase);
        var styled = names.ToLookup(style);
        Func<string, bool> isKept = name => (alike[name.Replace("_", "")].Count() > 1 || styled[style(name)].Count() > 1)
            && Regex.IsMatch(name, @"\A[\p{L}_][\p{L}\p{Nd}_]*\z");
        var own = new Dictionary<string, string>();
        Func<string, string, bool> take = (name, number) =>
        {
            var identifier = own[name] = affix(name, (isKept(name) ? name : style(name)) + number);
            return (identifier == name || !exact.Contains(identifier)) && TryTake(identifier);
        };

        // Numbers come last, so that they displace nobody.
        foreach (var name in names.OrderByDescending(isKept).Where(name => !take(name, "")).ToList())
        {
            var number = 2;
            while (!take(name, number.ToString(CultureInfo.InvariantCulture)))
            {
                number++;
            }
        }

        return own;
    }

    private bool TryTake(string identifier)
    {
        var clashes = _hasAccessors && (Has("get_" + identifier) || Has("set_" + identifier) || Has(Regex.Replace(identifier, @"\A[gs]et_", "")));
        return !clashes && _taken.Add(identifier);
    }
}
