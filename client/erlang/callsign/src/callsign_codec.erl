%% @private
%% How names, pids and nodes appear in the cluster. Nodes with different releases of OTP or of this
%% application must agree on these forms, so they never change. The README describes them.
%%
%% Names are only ever encoded. So a node never builds a term or an atom from another node's name.
-module(callsign_codec).

-export([init/0, key/1, process_id/1, reservation_id/0, is_reservation/1, this_node/0, holder/1]).
-export([holder_host/0, os_process/1, escape/1, to_json/1, from_json/1]).
-export_type([key/0]).

-type key() :: binary().

-define(KEY_BYTES_MAX, 1024).
%% The replicas treat a longer host as unknown.
-define(HOLDER_HOST_MAX, 128).
%% Ids from here on belong to singletons that have no process yet. A pid has at most 60 bits.
-define(RESERVATIONS, (1 bsl 62)).
-define(IS_LETTER(C), (C >= $a andalso C =< $z orelse C >= $A andalso C =< $Z)).

%% Chooses the id of this virtual machine. Its node name may change, and need not be unique.
-spec init() -> ok.
init() ->
    New = binary:encode_hex(crypto:strong_rand_bytes(8)),
    persistent_term:put(?MODULE, persistent_term:get(?MODULE, New)).

-spec key(callsign:name()) -> key().
key(Name) ->
    case is_plain(Name) of
        true -> Name;
        false -> shorten(iolist_to_binary([$: | print(Name)]))
    end.

is_plain(<<First, _/binary>> = Name) when First =/= $:, byte_size(Name) =< ?KEY_BYTES_MAX ->
    unicode:characters_to_binary(Name) =:= Name andalso binary:match(Name, <<0>>) =:= nomatch;
is_plain(_) ->
    false.

shorten(Key) when byte_size(Key) =< ?KEY_BYTES_MAX -> Key;
shorten(Key) -> <<":sha256:", (binary:encode_hex(crypto:hash(sha256, Key)))/binary>>.

print(Atom) when is_atom(Atom) ->
    case escape(atom_to_binary(Atom)) of
        <<First, _/binary>> = Text when ?IS_LETTER(First) -> [Text];
        Text -> [$', Text, $']
    end;
print(Integer) when is_integer(Integer) ->
    [integer_to_binary(Integer)];
print(Binary) when is_binary(Binary) ->
    [$", escape(Binary), $"];
print(Tuple) when is_tuple(Tuple) ->
    [${, print_items(tuple_to_list(Tuple)), $}];
print(List) when is_list(List) ->
    [$[, print_items(List), $]];
print(Map) when is_map(Map) ->
    Pairs = [iolist_to_binary([print(K), "=>", print(V)]) || {K, V} <- maps:to_list(Map)],
    ["#{", lists:join($,, lists:sort(Pairs)), $}];
print(Fun) when is_function(Fun) ->
    %% Equal funs can have different external forms, and would get different keys.
    error(badarg);
print(Zero) when Zero == 0 ->
    %% Before OTP 27, 0.0 and -0.0 are the same term.
    ["0.0"];
print(Other) ->
    [$<, binary:encode_hex(term_to_binary(Other, [{minor_version, 2}])), $>].

print_items([]) -> [];
print_items([Last]) -> print(Last);
print_items([Item | Rest]) when is_list(Rest) -> [print(Item), $, | print_items(Rest)];
print_items([Item | Tail]) -> [print(Item), $| | print(Tail)].

%% Percent-encodes any bytes. The result is also valid in the query of a URL.
-spec escape(binary()) -> binary().
escape(Bytes) ->
    <<<<(escape_byte(Byte))/binary>> || <<Byte>> <= Bytes>>.

escape_byte(C) when ?IS_LETTER(C); C >= $0, C =< $9 -> <<C>>;
escape_byte(C) when C =:= $_; C =:= $-; C =:= $.; C =:= $/; C =:= $@ -> <<C>>;
escape_byte(C) -> <<$%, (binary:encode_hex(<<C>>))/binary>>.

-spec process_id(pid()) -> non_neg_integer().
process_id(Pid) ->
    External = term_to_binary(Pid),
    <<Number:32, Serial:32, _Creation:32>> = binary:part(External, byte_size(External), -12),
    Serial bsl 32 bor Number.

-spec reservation_id() -> pos_integer().
reservation_id() ->
    ?RESERVATIONS + erlang:unique_integer([positive, monotonic]).

-spec is_reservation(non_neg_integer()) -> boolean().
is_reservation(Id) ->
    Id >= ?RESERVATIONS.

%% What the lease says about this node.
-spec this_node() -> #{address := binary(), attributes := #{binary() => binary()}}.
this_node() ->
    #{
        address => atom_to_binary(node()),
        attributes => #{
            <<"erlang.creation">> => integer_to_binary(erlang:system_info(creation)),
            <<"erlang.vm">> => persistent_term:get(?MODULE),
            <<"erlang.host">> => system_host(),
            <<"callsign.host">> => holder_host(),
            <<"callsign.pid">> => list_to_binary(os:getpid())
        }
    }.

-spec holder_host() -> binary().
holder_host() ->
    Given = os:getenv("CALLSIGN_HOLDER_HOST", ""),
    IsPrintable = lists:all(fun(C) -> C >= $! andalso C =< $~ end, Given),
    case IsPrintable andalso Given =/= "" andalso length(Given) =< ?HOLDER_HOST_MAX of
        true -> list_to_binary(Given);
        false -> system_host()
    end.

system_host() ->
    unicode:characters_to_binary(net_adm:localhost()).

%% The id of the holder's virtual machine in the operating system, if that has this host's name.
%% Containers may share callsign.host without sharing their processes. So only erlang.host counts.
-spec os_process(map()) -> integer() | elsewhere | not_erlang.
os_process(#{<<"node">> := #{<<"attributes">> := #{<<"erlang.vm">> := _} = Attributes}}) ->
    IsHere = maps:get(<<"erlang.host">>, Attributes, none) =:= system_host(),
    case string:to_integer(maps:get(<<"callsign.pid">>, Attributes, <<>>)) of
        {OsPid, <<>>} when IsHere -> OsPid;
        _ -> elsewhere
    end;
os_process(#{}) ->
    not_erlang.

%% Judges an entry that includes its node. A remote pid stays in its external form, because decoding
%% it creates the atom of its node.
-spec holder(map()) -> {remote, binary()} | local | reservation | foreign.
holder(#{<<"process_id">> := Id, <<"node">> := #{<<"address">> := Address} = Node}) ->
    Own = persistent_term:get(?MODULE),
    case maps:get(<<"attributes">>, Node, #{}) of
        #{<<"erlang.vm">> := Own} -> local;
        #{<<"erlang.vm">> := _} when Id >= ?RESERVATIONS -> reservation;
        #{<<"erlang.creation">> := Text} -> remote(Address, string:to_integer(Text), Id);
        #{} -> foreign
    end;
holder(#{}) ->
    foreign.

%% A node without distribution has the creation 0.
remote(Address, {Creation, <<>>}, Id) when is_integer(Creation), Creation > 0, Id < ?RESERVATIONS ->
    Node = <<118, (byte_size(Address)):16, Address/binary>>,
    {remote, <<131, 88, Node/binary, Id:32, (Id bsr 32):32, Creation:32>>};
remote(_Address, _Creation, _Id) ->
    foreign.

-spec to_json(map()) -> iodata().
-spec from_json(binary()) -> term().
-if(?OTP_RELEASE >= 27).
to_json(Object) -> json:encode(Object).
from_json(Text) -> json:decode(Text).
-else.
to_json(Object) -> jiffy:encode(Object).
from_json(Text) -> jiffy:decode(Text, [return_maps]).
-endif.
