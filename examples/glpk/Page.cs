// A page of ASP.NET Core that plans a day of a bakery. The visitor says how many hours the oven runs: /plan?hours=10
using System.Text;

const int OvenRow = 1; // in bakery.lp
const int GlpUp = 3, GlpOpt = 5; // in glpk.h: a row has an upper bound; a solution is optimal

var app = WebApplication.Create(args);
var address = app.Configuration["GlpkAddress"] ?? "glpk.sock";

app.MapGet("/plan", async (int hours, HttpContext http) =>
{
    using var model = File.OpenRead("bakery.lp");
    try
    {
        // One Hit for the whole page. When it ends, the server deletes the problem.
        await using var hit = new Zhit(address, label: http.Request.Path);
        return Results.Text(await Plan(hit, model, hours, http.RequestAborted));
    }
    catch (Exception error) when (StatusOf(error) is int status)
    {
        app.Logger.LogError("cannot plan the day: {Reason}", error.Message); // Visitors must not see the reason.
        if (status == 503) http.Response.Headers.RetryAfter = "1";
        return Results.Text("There is no plan now. Please try again later.\n", statusCode: status);
    }
});

app.Run();

static async Task<string> Plan(Zhit hit, Stream model, int hours, CancellationToken aborted)
{
    using var lp = await hit.CallAsync<Zhit.Handle>("create", aborted);
    await lp.CallAsync("read_lp", model, aborted);
    await lp.CallAsync("set_row_bnds", OvenRow, GlpUp, 0, hours);
    var (status, profit) = await lp.CallAsync<(int, double)>("simplex", aborted);
    if (status != GlpOpt) return $"There is no plan for {hours} hours.\n";

    var plan = new StringBuilder($"Profit: {profit:0.##}\n");
    int products = await lp.CallAsync<int>("get_num_cols");
    for (int column = 1; column <= products; column++)
    {
        double trays = await lp.CallAsync<double>("get_col_prim", column);
        plan.Append($"{trays:0.##} trays of {await lp.CallAsync<string>("get_col_name", column)}\n");
        var (rows, amounts) = await lp.CallAsync<(int[], double[])>("get_mat_col", column);
        foreach (var (row, amount) in rows.Zip(amounts))
            plan.Append($"  {await lp.CallAsync<string>("get_row_name", row)} per tray: {amount}\n");
    }
    return plan.ToString();
}

static int? StatusOf(Exception error) => error switch
{
    Zhit.Failed { Code: 124 } => 504, // A call took longer than --timeout.
    Zhit.Busy => 503,
    Zhit.Lost => 502,
    Zhit.ZhitException => 500,
    BadHttpRequestException bad => bad.StatusCode, // An upload is too large, or cut.
    IOException => 503, // zhit is not running.
    _ => null,
};
