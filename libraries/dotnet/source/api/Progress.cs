/// <summary>A server's report on a request that still runs.</summary>
public sealed class Progress
{
    /// <summary>Creates a report, as a fake in a unit test would.</summary>
    /// <param name="done">The work that is done.</param>
    /// <param name="total">The total amount of work, or 0 if it is unknown.</param>
    /// <param name="text">A message, which may be empty.</param>
    public Progress(long done, long total, string text)
    {
        Done = done;
        Total = total;
        Text = NotNull(text, "text");
    }

    /// <summary>Gets the work that is done, in a unit that the server chooses.</summary>
    public long Done { get; private set; }

    /// <summary>Gets the total amount of work, or 0 if it is unknown.</summary>
    public long Total { get; private set; }

    /// <summary>Gets a human-readable message, which may be empty.</summary>
    public string Text { get; private set; }

    /// <summary>Describes the report for a log.</summary>
    /// <returns>Text such as "3/10 page 3". It omits an unknown total and an empty message.</returns>
    public override string ToString()
    {
        var culture = CultureInfo.InvariantCulture;
        return Done.ToString(culture) + (Total == 0 ? "" : "/" + Total.ToString(culture)) + (Text.Length == 0 ? "" : " " + Text);
    }
}
