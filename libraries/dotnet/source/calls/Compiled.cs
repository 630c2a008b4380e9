// Code that replaces reflection once it has been needed often. Compiling takes milliseconds, which a few values would not repay.
private sealed class Compiled<TInput>
{
    private const int UsesBeforeCompiling = 1000;

    private readonly Lazy<Func<TInput, object>> _code;
    private int _usesLeft = UsesBeforeCompiling; // Not synchronised: a lost update only delays compilation.

    public Compiled(Func<Expression, Expression> body)
    {
        _code = new Lazy<Func<TInput, object>>(() => Compile(body));
    }

    // Counts `uses` more uses, and returns whether the compiled code is available. If not, the caller must use reflection.
    public bool IsReadyFor(int uses)
    {
        var left = _usesLeft;
        if (left > 0)
        {
            _usesLeft = left -= uses;
        }

        return left <= 0 && _code.Value != null;
    }

    // It wraps the application's exceptions as reflection does.
    public object Run(TInput input)
    {
        try
        {
            return _code.Value(input);
        }
        catch (Exception error)
        {
            throw new TargetInvocationException(error);
        }
    }

    private static Func<TInput, object> Compile(Func<Expression, Expression> body)
    {
#if NET
        if (!System.Runtime.CompilerServices.RuntimeFeature.IsDynamicCodeCompiled)
        {
            return null;
        }
#endif
        try
        {
            var input = Expression.Parameter(typeof(TInput));
            return Expression.Lambda<Func<TInput, object>>(Expression.Convert(body(input), typeof(object)), input).Compile();
        }
        catch (SystemException)
        {
            return null; // For example, only reflection can set a readonly field.
        }
    }
}

private static class Compiled
{
    public static Expression Item(Expression array, int index, Type type)
    {
        return Expression.Convert(Expression.ArrayIndex(array, Expression.Constant(index)), type);
    }

    public static Func<object, object> Getter(MemberInfo member)
    {
        var reflect = member is FieldInfo ? (Func<object, object>)((FieldInfo)member).GetValue : ((PropertyInfo)member).GetValue;
        var code = new Compiled<object>(owner => Expression.MakeMemberAccess(Expression.Convert(owner, member.DeclaringType), member));
        return owner => code.IsReadyFor(1) ? code.Run(owner) : reflect(owner);
    }

    public static Func<object[], object> Constructor(ConstructorInfo constructor)
    {
        var code = new Compiled<object[]>(
            values => Expression.New(constructor, constructor.GetParameters().Select((one, i) => Item(values, i, one.ParameterType))));
        return values => code.IsReadyFor(1) ? code.Run(values) : constructor.Invoke(values);
    }
}
