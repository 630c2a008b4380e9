#if !ZHIT_NO_MAIN
// Prints the C# for a server: --interfaces ADDRESSES NAMESPACE.INTERFACE. For TLS, set ZHIT_CERTIFICATE and ZHIT_CA.
// If your program has its own Main, delete this one or define ZHIT_NO_MAIN.
private static void Main(string[] words)
{
    Environment.ExitCode = PrintInterfaces(words.ToList());
}

private static int PrintInterfaces(List<string> words)
{
    var isAsked = words.Remove("--interfaces");
    var forFramework = words.Remove("--net-framework");
    if (!isAsked || (words.Count != 2 && (words.Count != 4 || words[2] != "--pool")))
    {
        Console.Error.WriteLine("usage: --interfaces ADDRESSES NAMESPACE.INTERFACE [--pool NAME] [--net-framework]");
        return 2;
    }

    try
    {
        var credentials = Credentials.FromFiles(Environment.GetEnvironmentVariable("ZHIT_CERTIFICATE"), Environment.GetEnvironmentVariable("ZHIT_CA"));
        using (var hit = new Zhit(words[0], pool: words.ElementAtOrDefault(3), credentials: credentials))
        {
            Console.Write(hit.WriteInterfaces(words[1], forFramework));
            return 0;
        }
    }
    catch (Exception error)
    {
        Console.Error.WriteLine(error.Message);
        return 1;
    }
}
#endif
