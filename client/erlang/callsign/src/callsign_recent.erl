%% @private
%% A map that forgets its oldest keys. It keeps the last `Count', and at most twice as many.
-module(callsign_recent).

-export([new/1, put/3, get/3]).
-export_type([recent/2]).

-opaque recent(Key, Value) :: {pos_integer(), New :: #{Key => Value}, Old :: #{Key => Value}}.

-spec new(pos_integer()) -> recent(_, _).
new(Count) ->
    {Count, #{}, #{}}.

-spec put(Key, Value, recent(Key, Value)) -> recent(Key, Value).
put(Key, Value, {Count, New, _Old}) when map_size(New) >= Count ->
    {Count, #{Key => Value}, New};
put(Key, Value, {Count, New, Old}) ->
    {Count, New#{Key => Value}, Old}.

-spec get(Key, recent(Key, Value), Default) -> Value | Default.
get(Key, {_Count, New, Old}, Default) ->
    maps:get(Key, New, maps:get(Key, Old, Default)).
