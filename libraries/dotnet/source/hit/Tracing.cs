#if NET
// The spans of a Hit: one for the Hit, and below it one for each request and for the wait for a slot.
private sealed class Tracing
{
    private static readonly ActivitySource Source = new ActivitySource("Zhit");

    private readonly Activity _outer = Activity.Current;
    private readonly Activity _page;

    private Tracing(Activity page)
    {
        _page = page;
    }

    // The line that tells the listener the trace ID, for its access log and crash reports.
    public string Options
    {
        get { return _page.IdFormat == ActivityIdFormat.W3C ? "trace=" + _page.TraceId.ToHexString() + "\n" : ""; }
    }

    // Returns null unless an ActivityListener wants the spans of this Hit.
    public static Tracing Begin(string label, string pool)
    {
        if (!Source.HasListeners())
        {
            return null;
        }

        var page = Start("zhit.page", ActivityKind.Internal, default(ActivityContext), default(DateTimeOffset));
        return page == null ? null : new Tracing(page.SetTag("zhit.label", label).SetTag("zhit.pool", pool));
    }

    // Runs a request within its span. Its parent is the Hit, unless the application has begun an activity since. `call` is null for raw bytes.
    public async Task<T> RunAsync<T>(RequestWriter call, Func<Task<T>> request)
    {
        var began = DateTimeOffset.UtcNow;
        var parent = Activity.Current == null || Activity.Current == _outer ? _page : Activity.Current;
        var span = Start(call == null ? "zhit.ask" : "zhit.call " + call.Name, ActivityKind.Client, parent.Context, default(DateTimeOffset));
        try
        {
            if (call != null && span != null && span.IdFormat == ActivityIdFormat.W3C)
            {
                span.SetTag("zhit.method", call.Name);
                call.AddTrace(span.Id, span.TraceStateString);
            }

            return await request().ConfigureAwait(false);
        }
        catch (Exception error)
        {
            if (error is Busy && _page.Status != ActivityStatusCode.Error)
            {
                AddWait(began, error);
            }

            Fail(span, error);
            Fail(error is Busy || error is Lost || error is IOException ? _page : null, error);
            throw;
        }
        finally
        {
            Stop(span);
        }
    }

    // Adds a wait for a slot that has just ended.
    public void AddWait(TimeSpan waited)
    {
        AddWait(DateTimeOffset.UtcNow - waited, null);
    }

    public void End()
    {
        Stop(_page);
    }

    private static void Fail(Activity span, Exception error)
    {
        if (span != null && error != null)
        {
            var raised = error as Raised;
            span.SetStatus(ActivityStatusCode.Error, error.Message).SetTag("error.type", raised == null ? error.GetType().Name : raised.Name);
        }
    }

    // Starts a span without making it Activity.Current, because a Hit may end in a different task from the one that began it.
    private static Activity Start(string name, ActivityKind kind, ActivityContext parent, DateTimeOffset time)
    {
        var current = Activity.Current;
        var span = Source.StartActivity(name, kind, parent, null, null, time);
        Activity.Current = current;
        return span;
    }

    private static void Stop(Activity span)
    {
        if (span != null)
        {
            var current = Activity.Current;
            span.Stop();
            Activity.Current = current;
        }
    }

    private void AddWait(DateTimeOffset since, Exception error)
    {
        var span = Start("zhit.wait", ActivityKind.Internal, _page.Context, since);
        Fail(span, error);
        Stop(span);
    }
}
#else
// .NET Framework has no ActivitySource without a package.
private abstract class Tracing
{
    public abstract string Options { get; }

    public static Tracing Begin(string label, string pool)
    {
        return null;
    }

    public abstract Task<T> RunAsync<T>(RequestWriter call, Func<Task<T>> request);

    public abstract void AddWait(TimeSpan waited);

    public abstract void End();
}
#endif
