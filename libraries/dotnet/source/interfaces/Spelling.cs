// A name in .NET, and the names that it can have in a server.
private sealed class Spelling
{
    public readonly string Own;
    public readonly string Usual; // The ServerName attribute's name, or else snake_case. Used if the server lists no match.

    private readonly string _stem; // Null if an attribute gives the exact name.

    // `stem` is the name without a prefix or suffix of .NET, such as Async.
    public Spelling(string own, string stem, params ICustomAttributeProvider[] places)
    {
        var exact = places.Where(place => place != null).SelectMany(place => place.GetCustomAttributes(typeof(ServerNameAttribute), false))
            .Cast<ServerNameAttribute>().FirstOrDefault();
        Own = own;
        Usual = exact != null ? exact.Name : Regex.Replace(stem, "(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])", "_").ToLowerInvariant();
        _stem = exact != null ? null : stem;
    }

    public bool IsExact
    {
        get { return _stem == null; }
    }

    // For the members of Python's enums.
    public string InCapitals
    {
        get { return IsExact ? Usual : Usual.ToUpperInvariant(); }
    }

    // Strips the I prefix to get a stem. OfMethod does the same for the Async suffix.
    public static string OfInterface(string name)
    {
        return Regex.Replace(name, "^I(?=[A-Z])", "");
    }

    public static string OfMethod(string name)
    {
        return Regex.Replace(name, "(?<=.)Async$", "");
    }

    // Returns the names that fit best. Several names are a tie.
    public string[] AllIn(IEnumerable<string> names)
    {
        var best = names.Distinct().ToLookup(Fit).Where(group => group.Key > 0).OrderBy(group => group.Key).LastOrDefault();
        return best == null ? Array.Empty<string>() : best.ToArray();
    }

    // Returns -1 unless one name fits best.
    public int IndexIn(IList<string> names)
    {
        int found = -1, best = 0;
        for (var i = 0; i < names.Count; i++)
        {
            var fit = Fit(names[i]);
            found = fit > best ? i : fit == best ? -1 : found;
            best = Math.Max(best, fit);
        }

        return found;
    }

    public static bool AreAlike(string one, string other)
    {
        return string.Equals(one.Replace("_", ""), other.Replace("_", ""), StringComparison.OrdinalIgnoreCase);
    }

    // Scores a server's name: 0 if it does not match, and higher the closer it is.
    private int Fit(string name)
    {
        if (_stem == null || name == null)
        {
            return name == Usual ? 1 : 0;
        }

        return name == Own ? 3 : AreAlike(name, Own) ? 2 : AreAlike(name, _stem) ? 1 : 0;
    }
}
