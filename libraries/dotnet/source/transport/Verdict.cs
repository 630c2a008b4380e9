// Ends a Hit whose program gives a verdict when it exits, with the frame V (docs/sockets.md).
private static class Verdict
{
    // Returns null if the program exited cleanly. Every request must have its reply, and the caller must hold the Hit's turn.
    public static async Task<ZhitException> AskAsync(Zhit hit, Connection link, bool isAsync)
    {
        // If this write fails, the program may have ended by itself, and its verdict is then waiting to be read.
        await link.TryWriteAsync(Frame('V', Array.Empty<byte>()), isAsync).ConfigureAwait(false);
        while (await link.FillAsync(HeadBytes, isAsync).ConfigureAwait(false))
        {
            var head = link.Take(HeadBytes);
            var type = (char)link.Inbox[head];
            var length = Number(link.Inbox, head + 1, sizeof(int));
            var numbers = type == 'V' ? 4 : type == 'X' ? 20 : 0; // The bytes before the text.
            if (length < numbers || length > MaxControlBytes)
            {
                return Lose(hit, "invalid frame: it has " + length + " bytes, and must have " + numbers + " to " + MaxControlBytes);
            }

            if (!await link.FillAsync((int)length, isAsync).ConfigureAwait(false))
            {
                break;
            }

            var start = link.Take((int)length);
            if (numbers == 0)
            {
                continue;
            }

            var code = unchecked((int)Number(link.Inbox, start, sizeof(int)));
            var text = Encoding.UTF8.GetString(link.Inbox, start + numbers, (int)length - numbers);
            if (type == 'X')
            {
                return hit.NewLost(code, text, Number(link.Inbox, start + 4, sizeof(long)), Number(link.Inbox, start + 12, sizeof(long)));
            }

            return code == 0 ? null : new Failed(code, text);
        }

        return Lose(hit, hit._abortReason ?? link.EndReason);
    }

    private static Lost Lose(Zhit hit, string reason)
    {
        return hit.NewLost(ConnectionFailed, "cannot tell whether the program exited cleanly: " + reason, hit._asked, hit._asked);
    }
}
