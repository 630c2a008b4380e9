using Microsoft.AspNetCore.Http.HttpResults;
using Poppler;

// A unit test needs neither zhit nor poppler, because the page knows only interfaces.
static class PageTest
{
    public static async Task RunAsync()
    {
        var first = await Page.WordsAsync(0, Stream.Null, new FakePdf(), default);
        if (first is not Ok<Word[]> { Value: [{ Text: "Hello" }] }) throw new Exception("the first page must have its word");

        var second = await Page.WordsAsync(1, Stream.Null, new FakePdf(), default);
        if (second is not NotFound) throw new Exception("the second page must be missing");

        Console.WriteLine("passed");
    }

    sealed class FakePdf : IPdf, IDoc, IPage
    {
        public Task<IDoc> LoadAsync(Stream pdf, CancellationToken token) => Task.FromResult<IDoc>(this);
        public Task<int> PagesAsync(CancellationToken token) => Task.FromResult(1);
        public Task<IPage> PageAsync(int index, CancellationToken token) => Task.FromResult<IPage>(index == 0 ? this : null);
        public Task<Word[]> WordsAsync(CancellationToken token) => Task.FromResult<Word[]>([new("Hello", [0, 0, 30, 10])]);
        public Task<Picture> RenderAsync(double dpi, CancellationToken token) => throw new NotSupportedException();
        public void Dispose() { }
    }
}
