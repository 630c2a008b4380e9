// The page of test_traces.py: Traces ADDRESS. The listener has one slot of the class Shop. It prints the ID of its first trace.

using System;
using System.Collections.Concurrent;
using System.Diagnostics;
using System.Linq;
using System.Threading.Tasks;

internal static class Traces
{
    private static readonly ActivitySource Application = new ActivitySource("application");
    private static readonly ConcurrentQueue<Activity> Ended = new ConcurrentQueue<Activity>();

    private static async Task Main(string[] words)
    {
        using (var hit = new Zhit(words[0], label: "/untraced"))
        {
            Equal(hit.Call<string>("label"), "/untraced");
        }

        using var listener = new ActivityListener
        {
            ShouldListenTo = source => source.Name is "Zhit" or "application",
            Sample = (ref ActivityCreationOptions<ActivityContext> options) => ActivitySamplingResult.AllDataAndRecorded,
            ActivityStopped = Ended.Enqueue,
        };
        ActivitySource.AddActivityListener(listener);
        await CallsAreChildrenOfTheirPage(words[0]);
        ABlockIsOneCall(words[0]);
        await AWaitIsASpan(words[0]);
    }

    private static async Task CallsAreChildrenOfTheirPage(string address)
    {
        using var request = Application.StartActivity("request");
        await using (var hit = new Zhit(address, label: "/traced"))
        {
            Equal(await hit.CallAsync<string>("label"), "/traced");
            Equal(Activity.Current, request);
            using (Application.StartActivity("step"))
            {
                Throws<Zhit.Raised>(() => hit.Call("fail"));
            }
        }

        Equal(Activity.Current, request);
        Equal(Span("zhit.page").ParentSpanId, request.SpanId);
        Equal(Span("zhit.page").GetTagItem("zhit.label"), "/traced");
        Equal(Span("zhit.page").Status, ActivityStatusCode.Unset);
        Equal(Span("zhit.call label").ParentSpanId, Span("zhit.page").SpanId);
        Equal(Span("zhit.call fail").ParentSpanId, Span("step").SpanId);
        Equal(Span("zhit.call fail").Status, ActivityStatusCode.Error);
        Console.WriteLine(request.TraceId);
    }

    private static void ABlockIsOneCall(string address)
    {
        Ended.Clear();
        new Zhit(address).Later(shop => shop.Call("label"));
        Equal(Span("zhit.call all").ParentSpanId, Span("zhit.page").SpanId);
    }

    private static async Task AWaitIsASpan(string address)
    {
        using var first = new Zhit(address);
        first.Call("label");
        Ended.Clear();
        using var patient = new Zhit(address, label: "/patient");
        var waiting = patient.CallAsync("label");
        using (var impatient = new Zhit(address, wait: "100ms"))
        {
            Throws<Zhit.Busy>(() => impatient.Call("label"));
        }

        Equal(Span("zhit.wait").GetTagItem("error.type"), "Busy");
        Equal(Span("zhit.page").Status, ActivityStatusCode.Error);
        Ended.Clear();
        first.Close();
        await waiting;
        var call = Span("zhit.call label");
        Equal(Ended.Last(span => span.OperationName == "zhit.wait").ParentSpanId, call.ParentSpanId);
    }

    private static Activity Span(string name) => Ended.Single(span => span.OperationName == name);

    private static void Throws<T>(Action action)
        where T : Exception
    {
        try
        {
            action();
        }
        catch (T)
        {
            return;
        }

        throw new InvalidOperationException("no " + typeof(T).Name);
    }

    private static void Equal(object got, object expected)
    {
        if (!Equals(got, expected))
        {
            throw new InvalidOperationException($"got {got}, expected {expected}");
        }
    }
}
