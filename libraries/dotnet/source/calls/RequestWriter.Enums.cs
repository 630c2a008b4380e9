// An enum travels by name if the server has an enum there, because their numbers may differ. Otherwise it travels as its number.
private void WriteEnum(object value)
{
    var own = EnumType.Of(value.GetType());
    if (own.PythonClass == null)
    {
        AddGap(value, true);
        return;
    }

    var member = own.IsFlags ? null : Array.Find(own.Members, one => one.Value.Equals(value));
    if (member == null && !own.IsFlags)
    {
        throw Refusal(value.GetType().Name + " has no member " + value);
    }

    Begin("enum");
    Write(member == null ? NumberOf(value) : member.Name.InCapitals, 0);
    _json.Raw(",\"class\":").Text(own.PythonClass.Name).Raw("}");
}

private static object NumberOf(object member)
{
    return Convert.ChangeType(member, Convert.GetTypeCode(member), CultureInfo.InvariantCulture);
}

// Returns the kinds of types within the parameter of this gap, or null if it can have no enum.
private HashSet<string> KindsAt(Gap gap, Catalog catalog)
{
    var method = catalog.IsNative && catalog.Enums.Count > 0 ? catalog.Methods[_owner].FirstOrDefault(one => one.Name == _name) : null;
    var parameter = method == null ? null
        : gap.Keyword == null ? method.Parameters.ElementAtOrDefault(gap.Place) : method.Parameters.Find(one => one.Name == gap.Keyword);
    return parameter == null || parameter.Shape == null ? null : parameter.KindsIn(catalog);
}

private void FillEnum(Gap gap, Catalog catalog)
{
    var kinds = KindsAt(gap, catalog);
    var candidates = kinds == null ? null : catalog.Enums.FindAll(one => kinds.Contains(one.Name));
    if (candidates == null || candidates.Count == 0)
    {
        Write(NumberOf(gap.Value), 0);
        return;
    }

    var type = gap.Value.GetType();
    var own = EnumType.Of(type);
    var bits = EnumType.BitsOf(gap.Value);
    var theirs = candidates.OrderBy(one => one.IsFlags != own.IsFlags).FirstOrDefault(one => own.NamesIn(one, bits) != null);
    var names = theirs == null ? null : own.NamesIn(theirs, bits);
    if (names == null && !kinds.Overlaps(IntegerKinds))
    {
        throw Refusal("the server's " + candidates[0].Name + " has no member like " + gap.Value + "; name it with [Zhit.ServerName]");
    }

    if (names != null && names.Count > 1 && theirs.IsFlags)
    {
        WriteList(names, 0);
        return;
    }

    // A record may have both enums and integers. Each takes its part of this marker.
    Begin("enum").Text(names == null || names.Count == 0 ? gap.Value.ToString() : names[0]).Raw(",\"number\":");
    Write(NumberOf(gap.Value), 0);
    _json.Raw("}");
}
