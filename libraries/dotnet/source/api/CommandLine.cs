#if !ZHIT_NO_MAIN
// Sends requests from the command line: dotnet run --property:PublishAot=false Zhit.cs ADDRESSES REQUEST...
// With --interfaces ADDRESSES NAMESPACE.INTERFACE, it prints the C# for a server.
// For TLS, set ZHIT_CERTIFICATE and ZHIT_CA. If your program has its own Main, delete this one or define ZHIT_NO_MAIN.
private static void Main(string[] words)
{
    if (words.FirstOrDefault() == "--interfaces")
    {
        Environment.ExitCode = PrintInterfaces(words.Skip(1).ToList());
        return;
    }

    using (var hit = new Zhit(words.FirstOrDefault() ?? "", credentials: CredentialsOfCommand()))
    {
        foreach (var word in words.Skip(1))
        {
            Console.WriteLine(Encoding.UTF8.GetString(hit.Ask(Encoding.UTF8.GetBytes(word))));
        }
    }
}

private static Credentials CredentialsOfCommand()
{
    return Credentials.FromFiles(Environment.GetEnvironmentVariable("ZHIT_CERTIFICATE"), Environment.GetEnvironmentVariable("ZHIT_CA"));
}

private static int PrintInterfaces(List<string> words)
{
    var forFramework = words.Remove("--net-framework");
    if (words.Count != 2 && (words.Count != 4 || words[2] != "--pool"))
    {
        Console.Error.WriteLine("usage: --interfaces ADDRESSES NAMESPACE.INTERFACE [--pool NAME] [--net-framework]");
        return 2;
    }

    try
    {
        using (var hit = new Zhit(words[0], pool: words.ElementAtOrDefault(3), credentials: CredentialsOfCommand()))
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
