// A collection in an auto-property without a setter, such as `List<string> Tags { get; } = new()`. Other getters compute their value.
private sealed class CollectionProperty
{
    public readonly Type Declared; // A reply's field is converted to this type.

    private readonly PropertyInfo _property;
    private readonly FieldInfo _store;
    private readonly Type _collection; // The ICollection<T> that the property's type implements, or null.

    private CollectionProperty(PropertyInfo property, FieldInfo store)
    {
        var type = property.PropertyType;
        var dictionary = InterfaceOf(type, typeof(IDictionary<,>));
        _property = property;
        _store = store;
        _collection = InterfaceOf(type, typeof(ICollection<>));
        Declared = _collection == null || Target.Of(type).ItemType != null || Target.Of(type).Concrete != null ? type
            : dictionary != null ? typeof(Dictionary<,>).MakeGenericType(dictionary.GetGenericArguments())
            : typeof(List<>).MakeGenericType(_collection.GetGenericArguments());
    }

    // Returns null for other members.
    public static CollectionProperty Of(MemberInfo member)
    {
        var property = member as PropertyInfo;
        if (property == null || property.CanWrite || property.PropertyType == typeof(string) || !typeof(IEnumerable).IsAssignableFrom(property.PropertyType))
        {
            return null;
        }

        var store = member.DeclaringType.GetField("<" + member.Name + ">k__BackingField", BindingFlags.NonPublic | BindingFlags.Instance);
        return store == null ? null : new CollectionProperty(property, store);
    }

    // Refills the record's own collection if possible, because that may have a comparer or observers.
    public void Fill(object record, object items)
    {
        var own = _collection == null || items == null ? null : _property.GetValue(record);
        if (own != null && !(bool)_collection.GetProperty("IsReadOnly").GetValue(own))
        {
            var add = _collection.GetMethod("Add");
            _collection.GetMethod("Clear").Invoke(own, null);
            foreach (var item in (IEnumerable)items)
            {
                add.Invoke(own, new[] { item });
            }
        }
        else if (items == null || _store.FieldType.IsInstanceOfType(items))
        {
            _store.SetValue(record, items);
        }
        else
        {
            throw new InvalidCastException(_property.DeclaringType.Name + "." + _property.Name + " is null or read-only; declare it as a List");
        }
    }

    private static Type InterfaceOf(Type type, Type definition)
    {
        return new[] { type }.Concat(type.GetInterfaces()).FirstOrDefault(one => one.IsGenericType && one.GetGenericTypeDefinition() == definition);
    }
}
