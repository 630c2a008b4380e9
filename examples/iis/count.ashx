<%@ WebHandler Language="C#" Class="Count" %>
#define TRACE
using System;
using System.Diagnostics;
using System.IO;
using System.Security.Cryptography.X509Certificates;
using System.Web;
using System.Web.Configuration;
using System.Web.Hosting;

/// <summary>Counts the words of a text with server.c, which runs on other machines.</summary>
/// <example>curl --data-binary @FILE http://localhost/count.ashx</example>
public class Count : IHttpHandler
{
    private static readonly string Addresses = WebConfigurationManager.AppSettings["zhit"];

    // executionTimeout cannot end a blocking call, so without a deadline, a frozen host would hold this thread indefinitely.
    private static readonly TimeSpan Deadline = TimeSpan.Parse(WebConfigurationManager.AppSettings["zhitDeadline"]);

    // IIS runs pages without a user profile, so the key must be stored for the machine.
    private static readonly Zhit.Credentials Credentials = Zhit.Credentials.FromFiles(
        HostingEnvironment.MapPath("~/App_Data/web1.pfx"),
        HostingEnvironment.MapPath("~/App_Data/ca.pem"),
        flags: X509KeyStorageFlags.MachineKeySet);

    public bool IsReusable
    {
        get { return true; }
    }

    public void ProcessRequest(HttpContext context)
    {
        context.Response.ContentType = "text/plain";
        context.Response.TrySkipIisCustomErrors = true;

        // InputStream saves the whole upload first, so that a slow visitor holds no slot.
        Stream upload = context.Request.InputStream;
        try
        {
            using (var hit = new Zhit(Addresses, credentials: Credentials, label: context.Request.Path, deadline: Deadline))
            {
                long[] counts = hit.Call<long[]>("count", upload);
                context.Response.Write(counts[0] + " words, " + counts[1] + " characters\n");
            }
        }
        catch (Zhit.Failed error) // Code 124: the call took longer than the listener's --timeout.
        {
            Fail(context, error, error.Code == 124 ? 504 : 500, "The server cannot count this text.");
        }
        catch (Zhit.Lost error)
        {
            if (error.Code == 7) // The layout doesn't let our certificate use the pool, so retrying won't help.
            {
                Fail(context, error, 500, "This site has no access to the server.");
            }
            else // The server crashed, the connection broke, or the deadline passed.
            {
                Fail(context, error, 502, "The server failed or stopped answering.");
            }
        }
        catch (Zhit.Busy error)
        {
            Fail(context, error, 503, "The server is busy. Please try again in a second.");
        }
        catch (IOException error) // Every listener is down, or TLS failed.
        {
            Fail(context, error, 503, "The server cannot be reached.");
        }
    }

    private static void Fail(HttpContext context, Exception error, int status, string text)
    {
        Trace.TraceError(error.Message); // The reason may name hosts and files, so visitors don't see it.
        context.Response.StatusCode = status;
        context.Response.Write(text + "\n");
    }
}
