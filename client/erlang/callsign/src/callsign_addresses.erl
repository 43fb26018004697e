%% @private
%% The addresses of the endpoints that have a host name, in the order in which new connections try
%% them. So the node can move to another replica while a name server is silent.
%%
%% The rows of the table are {Endpoint, Addresses}. Of two concurrent changes, one may be lost. That
%% costs an attempt, which then makes the change again.
-module(callsign_addresses).

-export([init/0, track/1, find/1, known/1, resolve/2, demote/2, promote/2]).

%% Lets a lookup get past several silent name servers.
-define(RESOLVE_MS, 30000).

-type endpoint() :: callsign_config:endpoint().

-spec init() -> ok.
init() ->
    ?MODULE = ets:new(?MODULE, [named_table, public]),
    track(callsign_config:get(endpoints)).

%% Forgets all other endpoints, and looks up new ones now: a name server may fail together with the
%% first replica.
-spec track([endpoint()]) -> ok.
track(Endpoints) ->
    Stored = [Endpoint || {Endpoint, _Addresses} <- ets:tab2list(?MODULE)],
    lists:foreach(fun(Dropped) -> ets:delete(?MODULE, Dropped) end, Stored -- Endpoints),
    lists:foreach(fun refresh/1, Endpoints -- Stored).

%% Begins a lookup, and waits for it only if no address is known.
-spec find(endpoint()) -> {ok, [inet:ip_address(), ...]} | {error, atom()}.
find(#{host := Address}) when is_tuple(Address) ->
    {ok, [Address]};
find(Endpoint) ->
    case known(Endpoint) of
        [] ->
            await_first(Endpoint);
        Addresses ->
            refresh(Endpoint),
            {ok, Addresses}
    end.

%% Looks the host names up again. One whose lookup fails, or takes longer, keeps its addresses.
-spec resolve([endpoint()], non_neg_integer()) -> #{endpoint() => [inet:ip_address()]}.
resolve(Endpoints, WaitMs) ->
    Deadline = callsign_clock:now() + WaitMs,
    Lookups = [
        spawn_monitor(fun() -> look_up(Endpoint, fun(_Result) -> ok end) end)
     || #{host := [_ | _]} = Endpoint <- Endpoints
    ],
    lists:foreach(fun({_Pid, Monitor}) -> await_end(Monitor, Deadline) end, Lookups),
    maps:from_list([{Endpoint, current(Endpoint)} || Endpoint <- Endpoints]).

await_end(Monitor, Deadline) ->
    receive
        {'DOWN', Monitor, process, _, _} -> true
    after callsign_clock:left(Deadline) ->
        demonitor(Monitor, [flush])
    end.

current(#{host := Address}) when is_tuple(Address) -> [Address];
current(Endpoint) -> known(Endpoint).

%% The address is tried last from now on.
-spec demote(endpoint(), inet:ip_address()) -> ok.
demote(Endpoint, Address) ->
    update(Endpoint, fun(Known) -> (Known -- [Address]) ++ common(Known, [Address]) end).

-spec promote(endpoint(), inet:ip_address()) -> ok.
promote(Endpoint, Address) ->
    update(Endpoint, fun(Known) -> common(Known, [Address]) ++ (Known -- [Address]) end).

refresh(#{host := Address}) when is_tuple(Address) ->
    ok;
refresh(Endpoint) ->
    start_lookup(Endpoint, fun(_Result) -> ok end).

await_first(Endpoint) ->
    Alias = alias([reply]),
    start_lookup(Endpoint, fun(Result) -> Alias ! {Alias, Result} end),
    receive
        {Alias, Result} -> Result
    after ?RESOLVE_MS ->
        unalias(Alias),
        {error, timeout}
    end.

%% The lookup outlives its caller, so that a late result serves the next connection.
start_lookup(Endpoint, Report) ->
    _ = spawn_opt(fun() -> look_up(Endpoint, Report) end, [process_info(self(), priority)]),
    ok.

%% Addresses of IPv4 are used immediately, because some name servers ignore queries for IPv6.
look_up(#{host := Host} = Endpoint, Report) ->
    case inet:getaddrs(Host, inet, ?RESOLVE_MS) of
        {ok, Found} ->
            update(Endpoint, fun(Known) -> (lists:usort(Found) -- Known) ++ Known end),
            _ = Report({ok, lists:usort(Found)}),
            replace(Endpoint, Found ++ ipv6_addresses(Host));
        {error, Reason} ->
            case ipv6_addresses(Host) of
                [] ->
                    Report({error, Reason});
                Found ->
                    replace(Endpoint, Found),
                    Report({ok, Found})
            end
    end.

ipv6_addresses(Host) ->
    case inet:getaddrs(Host, inet6, ?RESOLVE_MS) of
        {ok, Found} -> Found;
        {error, _} -> []
    end.

%% The addresses that remain keep their order.
replace(Endpoint, Found) ->
    update(Endpoint, fun(Known) -> common(Known, Found) ++ (lists:usort(Found) -- Known) end).

common(Addresses, Others) ->
    [Address || Address <- Addresses, lists:member(Address, Others)].

-spec known(endpoint()) -> [inet:ip_address()].
known(Endpoint) ->
    try ets:lookup(?MODULE, Endpoint) of
        [{_, Addresses}] -> Addresses;
        [] -> []
    catch
        %% Without the application, each connection has its own lookup.
        error:badarg -> []
    end.

update(Endpoint, Change) ->
    try
        Known = known(Endpoint),
        store(Endpoint, Known, Change(Known))
    catch
        %% The application has stopped during a lookup.
        error:badarg -> ok
    end.

store(_Endpoint, Same, Same) ->
    ok;
store(Endpoint, _Known, Addresses) ->
    true = ets:insert(?MODULE, {Endpoint, Addresses}),
    ok.
