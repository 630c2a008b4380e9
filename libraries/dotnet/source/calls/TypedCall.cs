// A call through an interface in a block. It comes as an expression, because a parameter such as `long` has no room for a placeholder.
private sealed class TypedCall
{
    public readonly Operation Operation;
    public readonly object[] Arguments;

    private const string TooEarlyKey = "Zhit.TooEarly";

    private readonly IQueuedCalls _calls;
    private readonly ParameterExpression _target;

    public TypedCall(IQueuedCalls calls, LambdaExpression lambda)
    {
        var call = lambda.Body as MethodCallExpression;
        _calls = calls;
        _target = lambda.Parameters[0];
        Operation = call != null && call.Object == _target && call.Method.DeclaringType.IsInterface ? Bodies.Of(_target.Type).OperationFor(call.Method) : null;
        if (Operation == null || Operation.IsDispose || !Operation.Method.IsAbstract || Operation.Defect != null)
        {
            throw new ArgumentException("cannot queue this expression: it is not one call of a server's method; write it like s => s.Pay(order.Value)");
        }

        Arguments = call.Arguments.Select(Read).ToArray();
    }

    // The error for code that needs a result within its block. A typed call replaces it where it knows a more exact cause.
    public static InvalidOperationException TooEarly(string message)
    {
        var error = new InvalidOperationException(message);
        error.Data[TooEarlyKey] = true;
        return error;
    }

    public Binding BindIn(Catalog catalog, bool isForServer)
    {
        return catalog.Bind(Operation, isForServer ? "" : catalog.ClassOf(_target.Type));
    }

    private static bool IsResult(Expression node)
    {
        var access = node as MemberExpression;
        return access != null && access.Member.Name == "Value" && typeof(Placeholder).IsAssignableFrom(access.Member.DeclaringType);
    }

    private static bool IsPass(Expression node)
    {
        var call = node as MethodCallExpression;
        return call != null && call.Method.DeclaringType == typeof(Placeholder) && call.Method.Name == "Pass";
    }

    // The server converts nothing, so only a cast that leaves the value as it is can be skipped.
    private static bool KeepsValue(UnaryExpression cast)
    {
        Type from = Target.Of(cast.Operand.Type).Plain, to = Target.Of(cast.Type).Plain;
        var isWider = from.IsPrimitive && Type.GetTypeCode(from) >= TypeCode.SByte && Type.GetTypeCode(from) < Type.GetTypeCode(to)
            && (to == typeof(short) || to == typeof(int) || to == typeof(long));
        return cast.Method == null && (isWider || to.IsAssignableFrom(from) || from.IsAssignableFrom(to));
    }

    // Returns null unless the node creates a tuple from its items.
    private static IEnumerable<Expression> ItemsOfTuple(Expression node)
    {
        var call = node as MethodCallExpression;
        var isCreate = call != null && Regex.IsMatch(call.Method.DeclaringType + "." + call.Method.Name, @"\ASystem\.(Value)?Tuple\.Create\z");
        var items = isCreate ? call.Arguments : node is NewExpression && TupleType.Of(node.Type) != null ? ((NewExpression)node).Arguments : null;
        return items != null && items.Count <= TupleType.DirectItems ? items : null;
    }

    // Returns the value of a node. Where it has the Value of one of the block's placeholders, the result has that placeholder.
    private object Read(Expression node)
    {
        if (IsPass(node))
        {
            return Read(((MethodCallExpression)node).Arguments[0]);
        }

        if (IsResult(node))
        {
            var access = (MemberExpression)node;
            var placeholder = (Placeholder)Evaluate(access.Expression);
            return placeholder.Calls == _calls ? placeholder : Evaluate(access.Update(Expression.Constant(placeholder)));
        }

        return HasPlaceholders(node) ? ReadParts(node) : Evaluate(node);
    }

    // Unless the node merely puts its parts together, it is evaluated, which throws as soon as it needs a result of this block.
    private object ReadParts(Expression node)
    {
        var tuple = ItemsOfTuple(node);
        if (tuple != null)
        {
            return new Marker("tuple", tuple.Select(Read).ToList(), new Dictionary<string, object>());
        }

        switch (node.NodeType)
        {
            case ExpressionType.Convert:
            case ExpressionType.ConvertChecked:
                return ReadCast((UnaryExpression)node);
            case ExpressionType.Conditional:
                var choice = (ConditionalExpression)node;
                return Read((bool)Evaluate(choice.Test) ? choice.IfTrue : choice.IfFalse);
            case ExpressionType.NewArrayInit:
                return ((NewArrayExpression)node).Expressions.Select(Read).ToList();
            case ExpressionType.ListInit:
                return ReadCollection((ListInitExpression)node) ?? Evaluate(node);
            case ExpressionType.New:
                return ReadRecord((NewExpression)node, Array.Empty<MemberBinding>()) ?? EvaluateRecord(node);
            case ExpressionType.MemberInit:
                return ReadRecord(((MemberInitExpression)node).NewExpression, ((MemberInitExpression)node).Bindings) ?? EvaluateRecord(node);
            default:
                return Evaluate(node);
        }
    }

    private object ReadCast(UnaryExpression cast)
    {
        var to = Target.Of(cast.Type).Plain.Name;
        return KeepsValue(cast) ? Read(cast.Operand) : !IsResult(cast.Operand) ? Evaluate(cast) : EvaluateOr(
            cast,
            "cannot convert a placeholder from " + Target.Of(cast.Operand.Type).Plain.Name + " to " + to
                + ": the server passes results on unchanged; write placeholder.As<" + to + ">().Value if the method accepts that, or use With");
    }

    // A set or dictionary compares what it gets, which it cannot do with a placeholder.
    private object ReadCollection(ListInitExpression node)
    {
        var target = Target.Of(node.Type);
        if (node.NewExpression.Arguments.Count > 0 || (target.Concrete ?? target.ItemType) == null)
        {
            return null;
        }

        const string KeyRefusal = "cannot use a placeholder as one of several keys: they may turn out equal; use With, or Placeholder.Pass if they never are";
        const string SetRefusal = "cannot put a placeholder into a set with other items: they may turn out equal; "
            + "use With, or write Placeholder.Pass<HashSet<T>>(new[] { a, b }) if they never are";
        var items = node.Initializers;
        if (target.Concrete != null)
        {
            return items.ToDictionary(
                pair => items.Count > 1 ? EvaluateOr(pair.Arguments[0], KeyRefusal) : Read(pair.Arguments[0]), pair => Read(pair.Arguments[1]));
        }

        return items.Count > 1 && !typeof(IList).IsAssignableFrom(node.Type) ? EvaluateOr(node, SetRefusal)
            : items.Select(item => Read(item.Arguments[0])).ToList();
    }

    // A record's code cannot run with a placeholder. Returns null unless that code only stores and returns values, and so can be skipped.
    private object ReadRecord(NewExpression create, IList<MemberBinding> bindings)
    {
        var record = RecordType.Of(create.Type);
        if (record == null || !bindings.All(binding => binding is MemberAssignment))
        {
            return null;
        }

        var stores = new Stores(HasPlaceholders(create) ? null : Evaluate(create));
        var isPlain = stores.TryCreate(create) && bindings.Cast<MemberAssignment>().All(one => stores.TrySet(record.OwnFor(one.Member), one.Expression));
        var values = Array.ConvertAll(record.Fields, field => isPlain ? stores.Get(field.Member) : null);
        if (values.Contains(null))
        {
            return null;
        }

        var fields = Enumerable.Range(0, values.Length).ToDictionary(i => record.Fields[i].Name.Usual, i => Read(values[i]));
        return record.PythonClass == null ? (object)fields : record.PythonClass.Mark(fields);
    }

    private object EvaluateRecord(Expression node)
    {
        return EvaluateOr(
            node,
            "cannot put a placeholder into " + node.Type.Name + ": its constructor or properties do more than store values; "
                + "use a record without code, as in record Line(long Order), or use With");
    }

    // Throws `refusal` if the node needs a result of this block.
    private object EvaluateOr(Expression node, string refusal)
    {
        try
        {
            return Evaluate(node);
        }
        catch (InvalidOperationException error)
        {
            if (!error.Data.Contains(TooEarlyKey))
            {
                throw;
            }

            throw new InvalidOperationException(refusal);
        }
    }

    private static bool HasPlaceholders(Expression node)
    {
        return Search.Finds(node, part => IsResult(part) || IsPass(part));
    }

    private object Evaluate(Expression node)
    {
        if (node is ConstantExpression)
        {
            return ((ConstantExpression)node).Value;
        }

        if (Search.Finds(node, part => part == _target))
        {
            throw new ArgumentException("cannot queue " + Operation.Title + ": an argument uses " + _target.Name + "; queue that call first, and pass its Value");
        }

        var lambda = Expression.Lambda<Func<object>>(Expression.Convert(node, typeof(object)));
#if NET
        return lambda.Compile(preferInterpretation: true)();
#else
        return lambda.Compile()();
#endif
    }

    private sealed class Search : ExpressionVisitor
    {
        private Predicate<Expression> _isWanted;
        private bool _hasFound;

        public static bool Finds(Expression node, Predicate<Expression> isWanted)
        {
            var search = new Search { _isWanted = isWanted };
            search.Visit(node);
            return search._hasFound;
        }

        public override Expression Visit(Expression node)
        {
            _hasFound = _hasFound || _isWanted(node);
            return _hasFound ? node : base.Visit(node);
        }
    }
}
