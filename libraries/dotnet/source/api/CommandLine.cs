#if !ZHIT_NO_MAIN
// Sends requests from the command line: dotnet run --property:PublishAot=false Zhit.cs ADDRESSES REQUEST...
// For TLS, set ZHIT_CERTIFICATE and ZHIT_CA. If your program has its own Main, delete this one or define ZHIT_NO_MAIN.
private static void Main(string[] words)
{
    var credentials = Credentials.FromFiles(
        Environment.GetEnvironmentVariable("ZHIT_CERTIFICATE"), Environment.GetEnvironmentVariable("ZHIT_CA"));
    using (var hit = new Zhit(words.FirstOrDefault() ?? "", credentials: credentials))
    {
        foreach (var word in words.Skip(1))
        {
            Console.WriteLine(Encoding.UTF8.GetString(hit.Ask(Encoding.UTF8.GetBytes(word))));
        }
    }
}
#endif
