// Stands in for IIS on Linux: posts a file to one page of a site, and prints the response and its status.
//
//   mcs -r:System.Web Post.cs -out:SITE/bin/Post.exe && mono SITE/bin/Post.exe PAGE FILE
using System;
using System.IO;
using System.Web;
using System.Web.Hosting;

public class Post : MarshalByRefObject
{
    public static void Main(string[] arguments)
    {
        // ASP.NET loads this program again in the site's own domain, and looks for it in bin.
        string site = Path.GetFullPath(Path.Combine(AppDomain.CurrentDomain.BaseDirectory, ".."));
        var post = (Post)ApplicationHost.CreateApplicationHost(typeof(Post), "/", site);
        post.Send(arguments[0], Path.GetFullPath(arguments[1]));
    }

    public void Send(string page, string file)
    {
        using (var body = File.OpenRead(file))
        {
            var request = new Request(page, body);
            HttpRuntime.ProcessRequest(request);
            Console.WriteLine("HTTP " + request.Status);
        }
    }

    private class Request : SimpleWorkerRequest
    {
        private readonly Stream _body;

        public Request(string page, Stream body)
            : base(page, "", Console.Out)
        {
            _body = body;
        }

        public int Status { get; private set; }

        public override string GetHttpVerbName()
        {
            return "POST";
        }

        public override string GetKnownRequestHeader(int index)
        {
            return index == HeaderContentLength ? _body.Length.ToString() : base.GetKnownRequestHeader(index);
        }

        public override int ReadEntityBody(byte[] buffer, int size)
        {
            return _body.Read(buffer, 0, size);
        }

        public override void SendStatus(int status, string description)
        {
            Status = status;
        }
    }
}
