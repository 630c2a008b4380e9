// The addresses that a Hit has yet to try.
private sealed class Itinerary
{
    private readonly Queue<Address> _untried;
    private readonly Queue<Address> _silent = new Queue<Address>(); // Their TLS handshake was cut short, so they get a second attempt.
    private Address _current;

    // Needed by: 0.17.0, which refuses the option `announce`. Such an address is tried again at once, without it.
    private bool _mustRepeat;
    private bool _isRepeating;

    // The random order spreads the Hits over the listeners.
    public Itinerary(string texts)
    {
        var addresses = texts.Split(',').Select(text => new Address(text.Trim()));
        _untried = new Queue<Address>(addresses.OrderBy(address => address.HasJustFailed).ThenBy(address => Guid.NewGuid()));
    }

    public bool IsEmpty
    {
        get { return !_mustRepeat && _untried.Count == 0 && _silent.Count == 0; }
    }

    // Whether the address that was taken last should give way if it is silent. Otherwise nothing better than waiting is left.
    public bool HasUntried
    {
        get { return _untried.Count > 0; }
    }

    // Whether to ask the address that was taken last to announce the slot.
    public bool MayAnnounce
    {
        get { return !_isRepeating; }
    }

    public Address TakeNext()
    {
        _isRepeating = _mustRepeat;
        _mustRepeat = false;
        return _isRepeating ? _current : _current = (HasUntried ? _untried : _silent).Dequeue();
    }

    public void OnAnnounceRefused()
    {
        _mustRepeat = true;
    }

    public void OnSilence(Address address)
    {
        _silent.Enqueue(address);
    }
}
