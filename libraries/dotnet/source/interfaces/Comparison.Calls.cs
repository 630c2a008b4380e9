// Finds interface methods that no server could support.
private static readonly Type[] OncePerCall = { typeof(CancellationToken), typeof(Stream), typeof(Into), typeof(IProgress<Progress>) };

private static readonly Type[] Received =
{
    typeof(string), typeof(bool), typeof(long), typeof(ulong), typeof(double), typeof(byte[]), typeof(Guid), typeof(Handle), typeof(Generator),
    typeof(Marker), typeof(List<object>), typeof(Dictionary<string, object>), typeof(Dictionary<object, object>),
};

private static bool CanTravel(Type declared, bool isSent)
{
    var target = Target.Of(Target.Of(declared).Plain);
    var type = target.Plain;
    var code = Type.GetTypeCode(type);
    var item = target.ItemType ?? (isSent ? null : Generator.ItemTypeOf(type));
    if (item != null || type.IsArray)
    {
        var mayBeDictionary = isSent && type.IsInterface && item.IsGenericType && item.GetGenericTypeDefinition() == typeof(KeyValuePair<,>);
        return item != null && (mayBeDictionary || Array.Exists(Received, type.IsAssignableFrom) || CanTravel(item, isSent));
    }

    if (isSent && (type.IsInterface || code != TypeCode.Object || typeof(IEnumerable).IsAssignableFrom(type) || typeof(IConvertible).IsAssignableFrom(type)))
    {
        return Generator.ItemTypeOf(type) == null;
    }

    var mayBeDerived = isSent && !type.IsSealed && (RecordType.IsOfApplication(type) || type == typeof(Enum) || type == typeof(EventArgs));
    return mayBeDerived || (code >= TypeCode.SByte && code <= TypeCode.Decimal) || Times.KindOf(type) != null || target.Concrete != null
        || Remote.IsInterface(type) || TupleType.Of(type) != null || RecordType.Of(type) != null
        || (Array.Exists(Received, type.IsAssignableFrom) && !(isSent && type == typeof(Generator)));
}

private static IEnumerable<string> ObstaclesOf(Operation operation)
{
    var needed = operation.Parameters.Where(one => !one.IsOptional || one.ParameterType == typeof(CancellationToken)).ToList();
    foreach (var type in OncePerCall.Where(once => needed.Count(one => once.IsAssignableFrom(one.ParameterType)) > 1))
    {
        yield return operation.Title + ": a call takes only one " + Describe(type) + (type == typeof(Stream) ? "; to receive, declare Zhit.Into" : "");
    }

    foreach (var own in needed.Where(one => !Operation.IsOption(one) && one.ParameterType != typeof(Named)))
    {
        if (!typeof(Stream).IsAssignableFrom(own.ParameterType) && !CanTravel(own.ParameterType, true))
        {
            yield return operation.Title + ", parameter " + own.Name + ": the client cannot send " + Describe(own.ParameterType);
        }
    }

    if (operation.Result != null && !CanTravel(operation.Result, false))
    {
        yield return operation.Title + ", result: the client cannot receive " + Describe(operation.Result);
    }
}
