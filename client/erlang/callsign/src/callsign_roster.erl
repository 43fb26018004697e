%% @private
%% Decides which endpoints follow from the settings and from the replicas' lists of members: rules
%% 32 to 36 of docs/internals/clients.md. This record only computes; callsign_members stores it.
-module(callsign_roster).

-export([new/2, learn/4, version/2, homes/1, learned/1, former/1, endpoints/1]).
-export([cluster/1, era/1, last_listed/1, required_cluster/2, familiarity/2, confirm/2, move/3]).
-export([describe/1, is_retired/5]).
-export_type([roster/0, era/0, address/0, resolved/0]).

-define(ADDRESSES_MAX, 15).
-define(NO_VERSION, <<"0">>).

-record(list, {
    version :: binary(),
    cluster :: binary(),
    members :: [endpoint()],
    self :: address() | none,
    local :: address() | none
}).

%% What is known about a given endpoint. `version' is that of its own last list, and `self' the
%% member that it last led to.
-record(source, {
    kind = indirect :: indirect | member | former,
    version = ?NO_VERSION :: binary(),
    self = none :: address() | none
}).

-record(roster, {
    given :: [endpoint()],
    has_token :: boolean(),
    sources :: #{endpoint() => #source{}},
    %% The own cluster, and the addresses in its last list, direct or not.
    cluster = none :: binary() | none,
    last_listed = [] :: [address()],
    era = 0 :: era(),
    %% The addresses of each given name when it was last known to lead to the own cluster.
    familiar = #{} :: resolved(),
    version = ?NO_VERSION :: binary(),
    learned = [] :: [endpoint()]
}).

-opaque roster() :: #roster{}.
-type endpoint() :: callsign_config:endpoint().
-type address() :: {string() | inet:ip_address(), inet:port_number()}.
%% The number of moves to another cluster so far.
-type era() :: non_neg_integer().
-type resolved() :: #{endpoint() => [inet:ip_address()]}.

-spec new([endpoint()], HasToken :: boolean()) -> roster().
new(Given, HasToken) ->
    #roster{given = Given, has_token = HasToken, sources = maps:from_keys(Given, #source{})}.

%% Takes the JSON of a list that `From' has sent. `Resolved' has the addresses of given host names.
%% The first list names the own cluster, and those of others are ignored.
-spec learn(endpoint(), binary(), resolved(), roster()) -> roster().
learn(From, Text, Resolved, #roster{cluster = Cluster, sources = Sources} = Roster) ->
    case {parse(Text), From} of
        {#list{cluster = Cluster} = List, #{cluster := Cluster}} ->
            adopt(List, Resolved, Roster);
        {#list{cluster = Cluster} = List, _} when is_map_key(From, Sources) ->
            learn_from_given(From, List, Resolved, Roster);
        {#list{cluster = First} = List, _} when is_map_key(From, Sources), Cluster =:= none ->
            Named = Roster#roster{cluster = First, familiar = Resolved},
            learn_from_given(From, List, Resolved, Named);
        _ ->
            Roster
    end.

%% Forgets the own cluster, and takes that of these lists from given endpoints.
-spec move([{endpoint(), binary()}], resolved(), roster()) -> roster().
move(Lists, Resolved, #roster{given = Given, has_token = HasToken, era = Era}) ->
    Empty = new(Given, HasToken),
    Learn = fun({From, Text}, Roster) -> learn(From, Text, Resolved, Roster) end,
    lists:foldl(Learn, Empty#roster{era = Era + 1}, Lists).

%% A survey has found the own cluster at an address of each of these endpoints.
-spec confirm(resolved(), roster()) -> roster().
confirm(Resolved, #roster{familiar = Familiar} = Roster) ->
    Roster#roster{familiar = maps:merge(Familiar, Resolved)}.

%% Says for each address whether it is familiar. One that is given as an IP address always is.
-spec familiarity(resolved(), roster()) -> [boolean()].
familiarity(Resolved, Roster) ->
    Known = familiar(Resolved, Roster),
    Present = [{Ip, Port} || {#{port := Port}, Ips} <- maps:to_list(Resolved), Ip <- Ips],
    [lists:member(Address, Known) || Address <- Present].

familiar(Resolved, #roster{given = Given, last_listed = Listed, familiar = Familiar}) ->
    %% An address that a name has lost may have been the only one of the own cluster.
    IsIntact = fun(Name, Ips) -> Ips -- maps:get(Name, Resolved, Ips) =:= [] end,
    Intact = maps:filter(IsIntact, Familiar),
    Listed ++ [Address || One <- Given, Address <- addresses(One, Intact)].

%% Whether another cluster, which has sent this list, may only reuse the address of a former member.
-spec is_retired(endpoint(), inet:ip_address(), binary(), resolved(), roster()) -> boolean().
is_retired(#{port := Port} = From, Ip, Text, Resolved, Roster) ->
    #list{self = Self} = parse(Text),
    #source{kind = Kind, version = Version, self = LedTo} = map_get(From, Roster#roster.sources),
    HasLearned = Roster#roster.version =/= ?NO_VERSION,
    IsMember = overlap([{Ip, Port}, address(From), Self], Roster#roster.last_listed),
    IsProxy = Kind =:= indirect andalso Version =/= ?NO_VERSION,
    IsFamiliar = lists:member({Ip, Port}, familiar(Resolved, Roster)),
    IsOldRecord = IsFamiliar andalso length(map_get(From, Resolved)) > 1,
    StandsForMember = lists:member(LedTo, Roster#roster.last_listed) andalso not IsOldRecord,
    HasFamiliar = lists:member(true, familiarity(Resolved, Roster)),
    HasLearned andalso HasFamiliar andalso not (IsMember orelse IsProxy orelse StandsForMember).

%% The cluster and the addresses in the JSON of a list.
-spec describe(binary()) -> {binary(), [address()]} | malformed.
describe(Text) ->
    case parse(Text) of
        #list{cluster = Cluster} = List -> {Cluster, listed(List)};
        malformed -> malformed
    end.

-spec cluster(roster()) -> binary() | none.
cluster(#roster{cluster = Cluster}) ->
    Cluster.

-spec era(roster()) -> era().
era(#roster{era = Era}) ->
    Era.

-spec last_listed(roster()) -> [address()].
last_listed(#roster{last_listed = Listed}) ->
    Listed.

%% The value of Callsign-Members in a request to the endpoint. A former member gets its own version,
%% so that it says who it is if its host name leads to a member again.
-spec version(endpoint(), roster()) -> binary().
version(Endpoint, #roster{sources = Sources, version = Current}) ->
    case Sources of
        #{Endpoint := #source{kind = Kind, version = Own}} when Kind =/= member -> Own;
        #{} -> Current
    end.

%% The identity that the endpoint must confirm, if it is learned or a former member.
-spec required_cluster(endpoint(), roster()) -> binary() | none.
required_cluster(Endpoint, #roster{sources = Sources, cluster = Cluster}) ->
    case Sources of
        #{Endpoint := #source{kind = former}} -> Cluster;
        #{} -> maps:get(cluster, Endpoint, none)
    end.

%% The endpoints that a client uses by choice.
-spec homes(roster()) -> [endpoint()].
homes(#roster{given = Given, learned = Learned} = Roster) ->
    case Given -- former(Roster) of
        [] when Learned =:= [] -> Given;
        [] -> Learned;
        Remaining -> Remaining
    end.

-spec learned(roster()) -> [endpoint()].
learned(#roster{learned = Learned}) ->
    Learned.

-spec former(roster()) -> [endpoint()].
former(#roster{given = Given, sources = Sources}) ->
    [Endpoint || Endpoint <- Given, (map_get(Endpoint, Sources))#source.kind =:= former].

-spec endpoints(roster()) -> [endpoint()].
endpoints(#roster{given = Given, learned = Learned}) ->
    Given ++ Learned.

learn_from_given(From, #list{self = Self} = List, Resolved, #roster{sources = Sources} = Roster) ->
    #source{kind = Kind} = map_get(From, Sources),
    IsNamed = overlap(addresses(From, Resolved), [List#list.local | listed(List)]),
    %% Behind address translation, the list of a removed member has no trace of its address.
    IsRemoved = Kind =/= indirect andalso Self =:= none,
    Source = #source{version = List#list.version},
    case IsNamed orelse IsRemoved of
        true ->
            Direct = Source#source{kind = member, self = Self},
            adopt(List, Resolved, Roster#roster{sources = Sources#{From := Direct}});
        false ->
            Roster#roster{sources = Sources#{From := Source}, last_listed = listed(List)}
    end.

adopt(#list{version = Version} = List, Resolved, Roster) ->
    Classify = fun(Endpoint, Source) -> classify(addresses(Endpoint, Resolved), List, Source) end,
    Roster#roster{
        sources = maps:map(Classify, Roster#roster.sources),
        last_listed = listed(List),
        version = Version,
        learned = usable(List, Roster)
    }.

classify(Addresses, List, #source{kind = Kind, self = Self} = Source) ->
    case [One || One <- Addresses ++ [Self], lists:member(One, listed(List))] of
        [Member | _] -> Source#source{kind = member, self = Member};
        [] when Kind =:= indirect -> Source;
        [] -> Source#source{kind = former}
    end.

usable(#list{cluster = Cluster, members = Members}, #roster{given = Given} = Roster) ->
    Known = lists:map(fun address/1, Given),
    Transport = transport(Given),
    Endpoints = [
        Member#{transport := Transport, cluster => Cluster}
     || Member <- Members, not lists:member(address(Member), Known)
    ],
    case Roster#roster.has_token andalso lists:all(fun callsign_config:is_private/1, Given) of
        true -> lists:filter(fun callsign_config:is_private/1, Endpoints);
        false -> Endpoints
    end.

transport(Given) ->
    case [Endpoint || #{transport := ssl} = Endpoint <- Given] of
        [] -> gen_tcp;
        _ -> ssl
    end.

addresses(#{port := Port} = Endpoint, Resolved) ->
    [address(Endpoint) | [{Ip, Port} || Ip <- maps:get(Endpoint, Resolved, [])]].

listed(#list{members = Members}) ->
    lists:map(fun address/1, Members).

address(#{host := Host, port := Port}) ->
    {Host, Port}.

overlap(Addresses, Others) ->
    lists:any(fun(Address) -> lists:member(Address, Others) end, Addresses).

parse(Text) ->
    try
        parse_object(callsign_codec:from_json(Text))
    catch
        _:_ -> malformed
    end.

parse_object(#{<<"addresses">> := [_ | _] = Texts} = Object) when length(Texts) =< ?ADDRESSES_MAX ->
    #list{
        version = parse_hex(map_get(<<"version">>, Object), 16),
        cluster = parse_hex(map_get(<<"cluster">>, Object), 32),
        members = lists:usort(lists:map(fun callsign_config:member/1, Texts)),
        self = parse_address(map_get(<<"self">>, Object)),
        local = parse_address(map_get(<<"local">>, Object))
    }.

%% These values become parts of requests.
parse_hex(Text, Digits) when byte_size(Text) =:= Digits ->
    nomatch = re:run(Text, "[^0-9a-f]"),
    binary:copy(Text).

parse_address(<<>>) -> none;
parse_address(Text) -> address(callsign_config:member(Text)).
