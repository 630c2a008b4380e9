// Answers an uploaded PDF with the words of one of its pages.
await using (var start = new Zhit("pdf.sock")) await start.CheckAsync<IPdf>();

var app = WebApplication.Create(args);
app.MapPost("/words/{index}", async (int index, HttpContext context) =>
{
    await using var hit = new Zhit("pdf.sock", label: context.Request.Path);
    var doc = await hit.As<IPdf>().Load(context.Request.Body);
    var page = await doc.Page(index);
    return page == null ? Results.NotFound() : Results.Ok(await page.Words(context.RequestAborted));
});
app.Run();

public record Word(string Text, double[] Box);
public record Picture(int Width, int Height, byte[] Bgra);
public interface IPdf { Task<IDoc> Load(Stream pdf); }
public interface IDoc { Task<int> Pages(); Task<IPage> Page(int index); }
public interface IPage { Task<Word[]> Words(CancellationToken token = default); Task<Picture> Render(double dpi); }
