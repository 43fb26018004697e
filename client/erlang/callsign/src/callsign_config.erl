%% @private
%% The settings, from the application environment or the CALLSIGN_* variables.
-module(callsign_config).

-export([load/0, unload/0, get/1, member/1, is_private/1]).
-export_type([endpoint/0]).

%% A learned endpoint has the identity of its `cluster'.
-type endpoint() :: #{
    transport := gen_tcp | ssl,
    host := string() | inet:ip_address(),
    port := inet:port_number(),
    authority := string(),
    cluster => binary()
}.

%% {Setting, Default, Lowest, Highest}
-define(NUMBERS, [
    {ttl_ms, 10000, 1000, 600000},
    {timeout_ms, 5000, 1, 3600000},
    {max_age_ms, 1000, 100, 600000},
    {restart_ms, 200, 0, 600000},
    {stop_timeout_ms, 30000, 0, 3600000},
    {env_id, 1, 0, 1 bsl 64 - 1}
]).
-define(FILES, [token_file, ca, cert, key]).
-define(ENDPOINT,
    "^(?:(?<scheme>https?)://)?+"
    "(?<authority>(?<host>\\[[0-9a-f]*:[0-9a-f:.]*\\]|[-.~a-z0-9_]*[-.~a-z_][-.~a-z0-9_]*)"
    "(?::(?<port>[0-9]*))?)/*$"
).

-spec load() -> ok | {error, binary()}.
load() ->
    try
        persistent_term:put(?MODULE, read()),
        callsign_credentials:check()
    catch
        throw:{bad_config, Message} ->
            unload(),
            {error, unicode:characters_to_binary(Message)}
    end.

-spec unload() -> ok.
unload() ->
    _ = persistent_term:erase(?MODULE),
    ok.

-spec get(atom()) -> term().
get(Setting) ->
    case persistent_term:get(?MODULE, undefined) of
        #{Setting := Value} -> Value;
        undefined -> exit({callsign, not_started})
    end.

%% The plain endpoint for HOST:PORT from a list of members. Any other text raises an exception.
-spec member(binary()) -> endpoint().
member(Address) ->
    {match, _} = re:run(Address, "^[^/]{1,255}:[1-9][0-9]*\\z"),
    endpoint(string:lowercase(binary_to_list(Address)), "http").

read() ->
    Others = [mode, endpoints, fixed_endpoints, insecure_token | ?FILES],
    Known = Others ++ [Name || {Name, _, _, _} <- ?NUMBERS],
    Unknown = proplists:get_keys(application:get_all_env(callsign)) -- Known,
    require(Unknown =:= [], io_lib:format("there is no such setting: ~w", [Unknown])),
    Numbers = maps:from_list([number(Number) || Number <- ?NUMBERS]),
    maps:merge(Numbers, access(application:get_env(callsign, mode, cluster))).

%% No variable selects the mode, because a node could inherit it by accident.
access(cluster) ->
    Files = maps:from_list([{Setting, file(Setting)} || Setting <- ?FILES]),
    Files#{mode => cluster, endpoints => endpoints(Files), fixed_endpoints => is_fixed()};
access(local) ->
    Files = maps:from_keys(?FILES, none),
    Files#{mode => local, endpoints => [], fixed_endpoints => true};
access(_Other) ->
    throw({bad_config, "mode must be cluster or local"}).

number({Setting, Default, Lowest, Highest}) ->
    Value = application:get_env(callsign, Setting, Default),
    IsValid = is_integer(Value) andalso Value >= Lowest andalso Value =< Highest,
    require(IsValid, io_lib:format("~s must be from ~b to ~b", [Setting, Lowest, Highest])),
    {Setting, Value}.

file(Setting) ->
    case text(Setting) of
        "" -> none;
        Path -> filename:absname(Path)
    end.

text(Setting) ->
    Variable = "CALLSIGN_" ++ string:uppercase(atom_to_list(Setting)),
    to_text(application:get_env(callsign, Setting, os:getenv(Variable, ""))).

to_text(Unset) when Unset =:= undefined; Unset =:= nil ->
    "";
to_text([First | _] = Items) when not is_integer(First) ->
    lists:append(lists:join(",", [to_text(Item) || Item <- Items]));
to_text(Text) when is_binary(Text); is_list(Text) ->
    unicode:characters_to_list(Text);
to_text(Other) ->
    lists:flatten(io_lib:write(Other)).

switch(Setting) ->
    Word = string:lowercase(text(Setting)),
    IsOn = lists:member(Word, ["yes", "true", "on", "1"]),
    IsOff = lists:member(Word, ["no", "false", "off", "0", ""]),
    require(IsOn orelse IsOff, [atom_to_list(Setting), " must be yes or no"]),
    IsOn.

%% The variable counts whatever the setting is, so that an operator needs no change of the program.
is_fixed() ->
    Variable = os:getenv("CALLSIGN_FIXED_ENDPOINTS", ""),
    require(lists:member(Variable, ["", "0", "1"]), "CALLSIGN_FIXED_ENDPOINTS must be 0 or 1"),
    switch(fixed_endpoints) orelse Variable =:= "1".

%% There is no default: nodes that silently used different clusters would each run a singleton.
endpoints(Files) ->
    MayExposeToken = switch(insecure_token) orelse map_get(token_file, Files) =:= none,
    Texts = string:lexemes(string:lowercase(text(endpoints)), [$,, $\s, $\t, $\n, $\r, "\r\n"]),
    require(Texts =/= [], "set endpoints or CALLSIGN_ENDPOINTS; this client reads no profiles"),
    Endpoints = [endpoint(Text, default_scheme(Files)) || Text <- Texts],
    require(
        MayExposeToken orelse lists:all(fun is_private/1, Endpoints),
        "an endpoint would get the token without encryption: use https, or set insecure_token"
    ),
    Endpoints.

default_scheme(#{ca := none, cert := none, key := none}) -> "http";
default_scheme(#{}) -> "https".

%% No message shows the text, because it may contain a password.
endpoint(Text, DefaultScheme) ->
    case re:run(Text, ?ENDPOINT, [unicode, {capture, [scheme, authority, host, port], list}]) of
        {match, ["" | _]} ->
            endpoint(DefaultScheme ++ "://" ++ Text, DefaultScheme);
        {match, ["http", Authority, Host, Port]} ->
            endpoint(gen_tcp, Authority, Host, port(Port, 80));
        {match, ["https", Authority, Host, Port]} ->
            endpoint(ssl, Authority, Host, port(Port, 443));
        nomatch ->
            throw({bad_config, "an endpoint must have the form http://host:port"})
    end.

endpoint(Transport, Authority, Host, Port) ->
    require(Port =< 65535, "the port of an endpoint must be at most 65535"),
    #{transport => Transport, authority => Authority, host => host(Host), port => Port}.

port("", Default) -> Default;
port(Digits, _Default) -> list_to_integer(Digits).

host(Text) ->
    case inet:parse_strict_address(string:trim(Text, both, "[]")) of
        {ok, Address} -> Address;
        {error, _} when hd(Text) =/= $[ -> Text;
        {error, _} -> throw({bad_config, "an endpoint has an invalid IPv6 address"})
    end.

%% Whether a token is hidden from the network on its way there.
-spec is_private(endpoint()) -> boolean().
is_private(#{transport := ssl}) -> true;
is_private(#{host := "localhost"}) -> true;
is_private(#{host := {127, _, _, _}}) -> true;
is_private(#{host := {0, 0, 0, 0}}) -> true;
is_private(#{host := {0, 0, 0, 0, 0, 0, 0, Last}}) -> Last =< 1;
is_private(#{host := {0, 0, 0, 0, 0, 16#FFFF, High, _}}) -> High bsr 8 =:= 127;
is_private(#{}) -> false.

require(true, _Message) -> ok;
require(false, Message) -> throw({bad_config, Message}).
