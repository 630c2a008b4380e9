using var hit = new Zhit(args[0]);
System.Console.WriteLine(hit.Call<int>("add", 20));
System.Console.WriteLine(await hit.CallAsync<int>("add", 22));
