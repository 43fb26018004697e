%% @private
%% Reads the token and the certificates. Each new connection reads them again, so that a running
%% node follows a rotation. All functions throw {bad_config, Message}.
-module(callsign_credentials).

-export([check/0, headers/0, tls_options/0]).

-define(FILE_BYTES_MAX, (4 bsl 20)).
%% The token may be in quotes, or in a header for curl, and a comment may follow it.
-define(TOKEN,
    "^(?i:authorization:\\s*)?(?i:bearer\\s+)?([\"']?)([!#-&(-~]+)\\1(?:\\s+[#;].*|\\s*)$"
).

-spec check() -> ok.
check() ->
    _ = headers(),
    _ = [trusted(Path) || Path <- [callsign_config:get(ca)], Path =/= none],
    _ = identity(callsign_config:get(cert), callsign_config:get(key)),
    ok.

-spec headers() -> iolist().
headers() ->
    case callsign_config:get(token_file) of
        none -> [];
        Path -> ["Authorization: Bearer ", token(Path), "\r\n"]
    end.

-spec tls_options() -> [ssl:tls_client_option()].
tls_options() ->
    Wildcards = public_key:pkix_verify_hostname_match_fun(https),
    [
        {verify, verify_peer},
        {cacerts, trusted(callsign_config:get(ca))},
        {customize_hostname_check, [{match_fun, Wildcards}]},
        {reuse_sessions, false},
        {log_level, none}
        | identity(callsign_config:get(cert), callsign_config:get(key))
    ].

token(Path) ->
    Text = read(Path),
    try
        {match, [Line]} = capture(Text, "(*ANYCRLF)(?m)^[ \\t]*([^#\\s].*)", []),
        {match, [_Quote, Token]} = capture(Line, ?TOKEN, []),
        Token
    catch
        error:{badmatch, nomatch} -> refuse(Path, "must contain a token of one word")
    end.

trusted(none) ->
    try
        public_key:cacerts_get()
    catch
        error:_ -> throw({bad_config, "the system has no CA certificates: set ca"})
    end;
trusted(Path) ->
    certificates(Path).

identity(none, none) -> [];
identity(none, Key) -> refuse(Key, "needs a certificate: set cert");
identity(Cert, none) -> identity(Cert, Cert);
identity(Cert, Key) -> [{cert, certificates(Cert)}, {key, private_key(Key)}].

%% Unlike public_key:pem_decode/1, this accepts indentation and any line ends.
certificates(Path) ->
    Text = read(Path),
    try
        {match, Blocks} = capture(Text, "-----BEGIN CERTIFICATE-----([^-]*)-----END ", [global]),
        Certificates = [base64:decode(Block) || [Block] <- Blocks],
        _ = [public_key:pkix_decode_cert(Certificate, plain) || Certificate <- Certificates],
        Certificates
    catch
        error:_ -> refuse(Path, "contains no certificate, or a damaged one")
    end.

private_key(Path) ->
    Text = read(Path),
    Types = ['PrivateKeyInfo', 'ECPrivateKey', 'RSAPrivateKey'],
    try
        Entries = public_key:pem_decode(Text),
        hd([{Type, Key} || {Type, Key, not_encrypted} <- Entries, lists:member(Type, Types)])
    catch
        error:_ -> refuse(Path, "contains no unencrypted private key")
    end.

capture(Text, Pattern, Options) ->
    re:run(Text, Pattern, [{capture, all_but_first, binary} | Options]).

read(Path) ->
    case read_raw(Path) of
        {ok, <<16#EF, 16#BB, 16#BF, Text/binary>>} -> Text;
        {ok, <<First, _/binary>>} when First >= 16#FE -> refuse(Path, "must be UTF-8, not UTF-16");
        {ok, Text} -> Text;
        eof -> <<>>;
        {error, Reason} -> refuse(Path, ["cannot be read: ", file:format_error(Reason)])
    end.

%% Without the file server, which the program may keep busy.
read_raw(Path) ->
    case file:open(Path, [read, raw, binary]) of
        {ok, File} ->
            Result = file:read(File, ?FILE_BYTES_MAX),
            _ = file:close(File),
            Result;
        {error, Reason} ->
            {error, Reason}
    end.

-spec refuse(file:filename(), unicode:chardata()) -> no_return().
refuse(Path, Problem) ->
    throw({bad_config, [Path, " ", Problem]}).
