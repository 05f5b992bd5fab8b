"""EVAL and its like on three nodes: what Redis answers, exactly once, on every node."""

import hashlib
import os
import random
import signal
import tempfile
import threading
import time

from harness.case import ClusterTest, asan, big, quick, sanitizer
from harness.cluster import Options
from harness.redis_server import Redis
from harness.resp import ConnectionLost, ReplyError, encode
from harness.sandboxes import limit_script_time, sandboxes, suspend, times_waited
from harness.wait import wait_for

LIMITER = (
    "local n = redis.call('INCR', KEYS[1]) "
    "if redis.call('PTTL', KEYS[1]) < 0 then redis.call('PEXPIRE', KEYS[1], ARGV[1]) end return n"
)

# What they answer, in both protocols, is what Redis answers.
CONVERSIONS = """
return {1, 2.9, 'a', true, false, nil, 4}
return {1, {2, {3}}, true, {ok='fine'}, {err='X bad'}}
return {true, false}
return 3.99
return -1.9
return {double=1.5}
return {double=1e100}
return {map={a=1}}
return {set={a=true}}
return {big_number='123'}
return {big_number='123\\n'}
return {verbatim_string={format='txt', string='x'}}
return {ok='a\\r\\nb'}
return {ok=1}
return {}
return {[2]=1}
return {err='X b', ok='c'}
return redis.status_reply('fine')
return redis.error_reply('MY thing')
return redis.error_reply('thing')
return redis.error_reply('-MY thing')
return redis.error_reply()
return redis.status_reply(1)
return redis.sha1hex('abc')
return redis.sha1hex()
return redis.log()
return redis.log('a', 'x')
return redis.log(9, 'x')
return redis.log(redis.LOG_WARNING, 'hi')
return redis.setresp(4)
return redis.setresp()
redis.setresp(3) return {true, false, 1}
redis.setresp(3) return false
redis.setresp(3) return redis.call('get', 'missing')
redis.setresp(3) return redis.call('mget', 'missing', 'text')
return redis.call('mget', 'missing', 'text')
return redis.call('get', 'missing') == false
return redis.call('set', 'x', 1.5) and redis.call('get', 'x')
return redis.call('set', 'x', 3) and redis.call('get', 'x')
return redis.call('set', 'x', 1e17) and redis.call('get', 'x')
return redis.call('set', 'x', 0.1) and redis.call('get', 'x')
return redis.call('set', 'x', 'y').ok
return redis.call('incr', 'text')
return redis.pcall('incr', 'text')
return redis.pcall('incr', 'text').err
local ok, e = pcall(redis.call, 'incr', 'text') return {ok, e}
redis.call('set', 'x', 'before') return redis.call('incr', 'text')
return redis.call('get', 'x')
return redis.call('nosuch')
return redis.call('get')
return redis.call()
return redis.call({})
return redis.call('set', 'x', {})
return redis.call('multi')
return redis.call('watch', 'x')
return redis.call('eval', 'return 1', 0)
return redis.call('auth', 'x')
error('boom')
error({err='MY thing'})
local a = nil return a.b
return nothing
x = 1
string.x = 1
redis = nil
_G = {}
cjson = 1
setmetatable(_G, {})
getmetatable(_G).__index = {}
return cmsgpack.pack(1, -33, 2^40, 0.5, 0.1, 1/0, 'a', ('x'):rep(40), true, nil, {}, {1, {a=2}})
return cmsgpack.pack({[2]=1}, {[1.5]=1}, type)
local t = {} t[1] = t return cmsgpack.pack(t)
return {cmsgpack.unpack(cmsgpack.pack(-2^40, {1, {'a'}}, 'b'))}
return {cmsgpack.unpack_one(cmsgpack.pack(1, 2, 3), 1)}
return {cmsgpack.unpack_limit(cmsgpack.pack(1, 2, 3), 5, 1)}
return cmsgpack.unpack(string.char(0x92, 1))
return cmsgpack.unpack(string.char(0xc1))
return cmsgpack.unpack_one('a', 2)
return cmsgpack.pack()
return {struct.unpack('dLc0', struct.pack('dLc0', 1500, 5, 'value'))}
return {struct.unpack('Bc0I', struct.pack('xBc0I', 2, 'id', 7), 2)}
return struct.pack('lLi16', -1e30, 1e30, -2)
return struct.pack('i33', 1)
return struct.pack('c99999999999', '')
return struct.pack('!3')
return struct.pack('q')
return struct.pack('i')
return struct.unpack('b', 'a', 0)
return struct.unpack('b', 'a', -1)
return struct.unpack('bc0', string.char(255))
redis.x = 1
rawset(_G, 'x', 1) return 1
rawset(string, 'x', 1) return 1
string.format = 1
return {type(string), type(redis), type(cjson), type(_G)}
local t = {} for name in pairs(math) do t[#t + 1] = name end table.sort(t) return t
local t = {} for name, value in pairs(redis) do t[#t + 1] = name .. type(value) end \
table.sort(t) return t
local t, missing = {}, {__redis__err__handler = 1} \
for name in pairs(_G) do if not missing[name] then t[#t + 1] = name end end table.sort(t) return t
local n = 0 for key, value in next, {5, 6, a = 7} do n = n + value end return n
return {next({}), next({'a'}), next({'a'}, 1)}
return {rawget(string, 'len') == string.len, rawget({4}, 1), rawget(_G, 'type') == type, \
rawget(string, 'nope')}
for key in pairs(nil) do end
return redis.acl_check_cmd('get', 'x')
return redis.acl_check_cmd('SET')
return redis.acl_check_cmd('nosuch')
return redis.acl_check_cmd()
return redis.acl_check_cmd({})
return {redis.breakpoint(), redis.debug('a', 1)}
return redis.set_repl(redis.REPL_ALL)
return redis.set_repl(9)
return redis.set_repl()
error()
this is no Lua
return #ARGV
return cjson.encode({1, 'a', true})
return cjson.decode('{"a": [1, 2]}').a
return cjson.decode('nonsense')
return bit.band(12, 10)
return string.format('%05.1f', 2.25)
return ('abc'):upper()
return {unpack({1, 2, 3})}
return loadstring('return 5')()
local n = 0 return load(function() n = n + 1 return ({'return ', 7, ' + 1', ''})[n] end)()
return {load(function() return nil end)}
return select(2, load(function() error('no', 0) end))
return select(2, load(function() return {} end))
local n = 0 return select(2, load(function() n = n + 1 return n == 1 and 'a b' or nil end, 'name'))
return tonumber('0x10')
math.randomseed(7) return math.random(1000)
return tostring(nil)
return type(redis.call)
return table.concat({1, 2}, '-')
local t = {3, 1, 2} table.sort(t) return t
return select('#', 1, 2)
""".strip().splitlines()


# First lines that name an engine and flags.
FLAGGED = (
    "#!lua\nreturn 1", "#!lua", "#!lua\n",
    "#!lua flags=no-writes\nreturn redis.call('get', 'text')",
    "#!lua flags=no-writes\nreturn redis.call('set', 'x', 1)", "#!lua flags=\nreturn 1",
    "#!lua flags=allow-stale,no-writes,no-cluster,allow-oom,allow-cross-slot-keys\nreturn 1",
    "#!lua flags=no-writes,\nreturn 1", "#!lua flags=nosuch\nreturn 1", "#!lua name=x\nreturn 1",
    "#!js\nreturn 1", "#! lua\nreturn 1", " #!lua\nreturn 1", "#!lua\nreturn nothing",
    "#!lua\nno Lua",
)  # fmt: skip


def plain(reply):
    """Errors as text, wherever they stand."""
    if isinstance(reply, list):
        return [plain(element) for element in reply]
    return f"error: {reply.text}" if isinstance(reply, ReplyError) else reply


def answer(client, *command):
    return plain(client.pipeline([command])[0])


def generate(rng):
    """A script of commands on a few keys, with branches on what they answer."""
    keys = ["'a'", "'b'", "KEYS[1]", "KEYS[2]"]
    words = ["'1'", "'7'", "'text'", "ARGV[1]", "12"]
    options = ["NX", "XX", "GET", "KEEPTTL"]

    def command():
        key = rng.choice(keys)
        return rng.choice([
            f"'SET', {key}, {rng.choice(words)}",
            f"'SET', {key}, {rng.choice(words)}, 'PX', 100000",
            f"'SET', {key}, {rng.choice(words)}, '{rng.choice(options)}'",
            f"'GET', {key}", f"'INCR', {key}", f"'INCRBY', {key}, 5", f"'DECR', {key}",
            f"'APPEND', {key}, 'z'", f"'STRLEN', {key}", f"'DEL', {key}", f"'EXISTS', {key}, 'a'",
            f"'PERSIST', {key}", f"'PEXPIRE', {key}, 200000", f"'MGET', {key}, 'b'",
            f"'GETDEL', {key}", f"'MSET', {key}, 1, 'b', 2", f"'SETRANGE', {key}, 2, 'q'",
            f"'GETRANGE', {key}, 0, 2", f"'SETNX', {key}, 5", f"'RENAME', {key}, 'b'",
            f"'TYPE', {key}", f"'INCRBYFLOAT', {key}, 0.5",
            f"'SETBIT', {key}, 7, 1", f"'BITCOUNT', {key}", f"'BITOP', 'OR', {key}, 'a', 'b'",
        ])

    lines = ["local r = {}"]
    for _ in range(rng.randint(1, 8)):
        call = f"redis.{rng.choice(['call', 'pcall', 'pcall'])}({command()})"
        if rng.random() < 0.3:
            call = f"(redis.call('GET', {rng.choice(keys)}) == '1') and {call} or 0"
        lines.append(f"r[#r+1] = {call}")
    lines.append("return r")
    return " ".join(lines)


def generate_struct(rng):
    """Calls of the `struct` library with a random format."""
    fields = rng.choices([*"bBhHiIlLTfdxsc<> !", "!2", "!4", "i3", "I7", "I12", "c3"], k=5)
    values = [rng.randint(-(1 << 40), 1 << 40) / 8 ** rng.randrange(14) for _ in fields]
    calls = ("pack(ARGV[1], unpack(ARGV, 3))", "unpack(ARGV[1], ARGV[2])", "size(ARGV[1])")
    words = ("".join(fields), rng.randbytes(12) + b"\0" + rng.randbytes(12), *map(str, values))
    return [("EVAL", f"return table.concat({{struct.{call}}}, ' ')", 0, *words) for call in calls]


class ScriptTest(ClusterTest):
    @quick
    @asan
    def test_answers_are_those_of_redis(self):
        with tempfile.TemporaryDirectory(prefix="ikv-redis-") as self.folder:
            redis = Redis(self)
            cluster = self.start_cluster()
            for protocol in (2, 3):
                theirs = redis.client()
                theirs.call("HELLO", protocol)
                ours = cluster[1 + protocol % 3].client(protocol=protocol)
                for client in (theirs, ours):
                    client.call("SET", "text", "abc")
                for script in CONVERSIONS:
                    with self.subTest(script=script, protocol=protocol):
                        command = ("EVAL", script, 0)
                        self.assertEqual(answer(ours, *command), answer(theirs, *command))
                for script in FLAGGED:
                    for name in ("EVAL", "EVAL_RO"):
                        with self.subTest(command=name, script=script, protocol=protocol):
                            command = (name, script, 0)
                            self.assertEqual(answer(ours, *command), answer(theirs, *command))
                    with self.subTest(command="SCRIPT LOAD", script=script):
                        command = ("SCRIPT", "LOAD", script)
                        self.assertEqual(answer(ours, *command), answer(theirs, *command))
                for command in (
                    ("EVAL", "return 1"), ("EVAL", "return 1", "x"), ("EVAL", "return 1", -1),
                    ("EVAL", "return 1", 1), ("EVALSHA", "a" * 40, 0), ("EVALSHA", "a", 0),
                    ("SCRIPT", "LOAD", "return 7"), ("SCRIPT", "LOAD", "((("), ("SCRIPT", "KILL"),
                    ("SCRIPT", "EXISTS", "a", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db"),
                    ("SCRIPT", "FLUSH", "x"), ("EVAL_RO", "return redis.call('set', 'x', 1)", 0),
                    ("EVAL_RO", "return redis.call('get', KEYS[1])", 1, "text"),
                    ("EVALSHA", "E0E1F9FABFC9D4800C877A703B823AC0578FF8DB", 0),
                    ("SCRIPT", "FLUSH"),
                    ("EVALSHA_RO", "e0e1f9fabfc9d4800c877a703b823ac0578ff8db", 0),
                ):
                    with self.subTest(command=command, protocol=protocol):
                        self.assertEqual(answer(ours, *command), answer(theirs, *command))
            self.compare_generated(redis, cluster)

    def compare_generated(self, redis, cluster):
        seed = random.randrange(1 << 32)
        rng = random.Random(seed)
        theirs, ours = redis.client(), cluster[2].client()
        for client in (theirs, ours):
            client.call("FLUSHALL")
        calls = [call for _ in range(200) for call in generate_struct(rng)]
        for call, got, wanted in zip(calls, ours.pipeline(calls), theirs.pipeline(calls)):
            self.assertEqual(plain(got), plain(wanted), call)
        for number in range(150):
            script = generate(rng)
            words = (script, 2, rng.choice("abc"), rng.choice("abc"), rng.choice(["1", "3.5", "x"]))
            with self.subTest(seed=seed, number=number, words=words):
                self.assertEqual(answer(ours, "EVAL", *words), answer(theirs, "EVAL", *words))
                values = ("MGET", "a", "b", "c")
                self.assertEqual(ours.call(*values), theirs.call(*values))
                for key in "abc":
                    self.assertEqual(ours.call("TTL", key) < 0, theirs.call("TTL", key) < 0, key)

    @quick
    def test_a_text_that_only_read_is_known_at_its_node(self):
        cluster = self.start_cluster(n=1)
        text = "return redis.call('GET', KEYS[1])"
        sha = hashlib.sha1(text.encode()).hexdigest()
        with cluster[1].client() as client, cluster[1].client(project="other") as other:
            client.call("SET", "k", "v")
            self.assertIn("NOSCRIPT", answer(client, "EVALSHA_RO", sha, 1, "k"))
            self.assertEqual(client.call("EVAL_RO", text, 1, "k"), b"v")
            self.assertEqual(client.call("EVALSHA_RO", sha, 1, "k"), b"v")
            self.assertIn("NOSCRIPT", answer(other, "EVALSHA_RO", sha, 1, "k"))
            self.assertIn("NOSCRIPT", answer(client, "EVALSHA", sha, 1, "k"))
            bad = "no Lua"
            answer(client, "EVAL_RO", bad, 0)
            sha = hashlib.sha1(bad.encode()).hexdigest()
            self.assertIn("NOSCRIPT", answer(client, "EVALSHA_RO", sha, 0))

    @quick
    def test_a_text_is_known_on_every_node(self):
        cluster = self.start_cluster(n=3)
        sha = cluster[1].call("SCRIPT", "LOAD", "return ARGV[1]")
        for node in cluster.nodes:
            self.assertEqual(node.call("EVALSHA", sha, 0, node.id), b"%d" % node.id)
            self.assertEqual(node.call("EVALSHA_RO", sha, 0, "x"), b"x")
            self.assertEqual(node.call("SCRIPT", "EXISTS", sha, "0" * 40), [1, 0])
        for node in cluster.nodes:
            node.kill()
        cluster.start()
        self.assertEqual(cluster[3].call("EVALSHA", sha, 0, "again"), b"again")
        self.assertEqual(cluster[2].call("DBSIZE"), 0)
        with cluster[2].client(project="other") as other:
            self.assertIn("NOSCRIPT", answer(other, "EVALSHA", sha, 0))

    @quick
    @sanitizer
    def test_each_happens_once_while_leaders_die(self):
        """Scripts and plain commands on one key, from all nodes: no number is answered twice."""
        cluster = self.start_cluster(shards=1)
        stop = threading.Event()
        seen, failures, unknown = [], [], []

        def count(node, command):
            client = None
            while not stop.is_set():
                try:
                    client = client or node.client()
                    seen.append(client.call(*command))
                except ConnectionLost:
                    unknown.append(node.id)
                    client = None
                    time.sleep(0.05)
                except ReplyError as error:
                    if error.code == "UNCERTAIN":
                        unknown.append(error.text)
                    elif error.code not in ("NOLEADER", "BUSY"):
                        failures.append(error.text)

        script = ("EVAL", LIMITER, 1, "n", 600000)
        threads = [
            threading.Thread(target=count, args=(node, command))
            for node in cluster.nodes
            for command in (script, script, ("INCR", "n"))
        ]
        for thread in threads:
            thread.start()
        for _ in range(2):
            before = len(seen)
            wait_for(lambda before=before: len(seen) > before + 150, "scripts to be answered")
            leader = cluster.leader_of("default")
            leader.kill()
            before = len(seen)
            wait_for(lambda before=before: len(seen) > before + 50, "scripts to go on")
            leader.start()
            cluster.wait_ready()
        stop.set()
        for thread in threads:
            thread.join()
        self.assertEqual(failures, [])
        self.assertEqual(len(seen), len(set(seen)), "two got the same number")
        total = int(cluster[1].call("GET", "n"))
        self.assertLessEqual(max(seen), total)
        self.assertLessEqual(len(seen), total)
        self.assertLessEqual(total, len(seen) + len(unknown))

    @quick
    def test_a_slow_script_costs_its_own_project(self):
        cluster = self.start_cluster(shards=1)
        stop = threading.Event()
        limit_script_time(cluster, "slow")
        refusals = []
        endless = "redis.call('set', 'x', 1) while true do end"

        def loop():
            with cluster[1].client(project="slow") as client:
                while not stop.is_set():
                    refusals.append(answer(client, "EVAL", endless, 0))

        threads = [threading.Thread(target=loop) for _ in range(3)]
        for thread in threads:
            thread.start()
        wait_for(lambda: refusals, "a script to be ended")
        with cluster[2].client(project="quick") as client:
            times = []
            while len(times) < 39:
                started = time.monotonic()
                count = answer(client, "EVAL", LIMITER, 1, "n", 3600000)
                if "BUSY" not in str(count):  # the whole machine is
                    times.append(time.monotonic() - started)
                    self.assertEqual(count, len(times))
        stop.set()
        for thread in threads:
            thread.join()
        self.report(f"a script beside endless ones: {sorted(times)[len(times) // 2] * 1000:.1f} ms")
        if Options.big:
            self.assertLess(sorted(times)[len(times) // 2], 0.5 * Options.slowdown())
        self.assertTrue(any("processor time" in text for text in refusals), refusals)
        with cluster[3].client(project="slow") as client:
            self.assertEqual(client.call("EXISTS", "x"), 0, "an ended script had an effect")

    @big
    def test_a_slow_script_does_not_delay_other_projects(self):
        """The soak omits quick tests, and only the soak checks this one's latency."""
        self.test_a_slow_script_costs_its_own_project()

    @quick
    def test_bounds(self):
        cluster = self.start_cluster(n=1)
        with cluster[1].client() as client:
            large = "local s = ('a'):rep(2048):rep(2048) return s" + " .. s" * 70
            self.assertRegex(answer(client, "EVAL", large, 0), "memory|processor time")
            self.assertIn("TOOBIG", answer(client, "EVAL", "--" + "x" * 600000, 0))
            for command in ("'randomkey'", "'flushdb'", "'atomic', 'del', 'a'"):
                text = answer(client, "EVAL", f"return redis.call({command})", 0)
                self.assertIn("not allowed", text)
            # One text of 10 MB, thirty times.
            often = "local t = {} for i = 1, 30 do t[i] = ARGV[1] end return t"
            text = answer(client, "EVAL", often, 0, "a" * 10000000)
            self.assertRegex(text, "reply has more than|in total")  # time may end first
            values = "redis.call('set', KEYS[1], ARGV[1]) return #redis.call('get', KEYS[1])"
            for size in (60000, 70000, 900000, 5000000):
                self.assertEqual(client.call("EVAL", values, 1, "large", "x" * size), size)
            # What Lua's own functions take for an end of the memory, or for a size.
            many = "return {unpack({1}, -2, 2147483647)}"
            self.assertIn("too many results", answer(client, "EVAL", many, 0))
            self.assertEqual(client.call("EVAL", "return {unpack({1, 2, 3}, 2)}", 0), [2, 3])
            digits = "return bit.tohex(255, -2147483648)"
            self.assertEqual(client.call("EVAL", digits, 0), b"000000FF")
            # Texts have a bound; when it is reached, the older ones are forgotten.
            first = client.call("SCRIPT", "LOAD", "return 1 --" + "a" * 400000)
            for letter in "bcdefghijkl":
                last = client.call("SCRIPT", "LOAD", "return 1 --" + letter * 400000)
            self.assertEqual(client.call("SCRIPT", "EXISTS", first, last), [0, 1])
            script = ("EVAL", "return redis.call('incr', 'p')", 0)
            commands = [("SET", "p", 1), script, ("INCR", "p"), script, ("GET", "p")]
            self.assertEqual(client.pipeline(commands), ["OK", 2, 3, 4, b"4"])

    @quick
    def test_scripts_go_on_beside_clients_that_take_nothing(self):
        cluster = self.start_cluster(1, max_memory_inflight="2MiB", send_timeout_ms="60s")
        node = cluster[1]
        node.call("SET", "large", "x" * (1 << 20))
        for _ in range(8):
            greedy = node.client()
            self.addCleanup(greedy.close)
            greedy.send_raw(encode("GET", "large") * 50)
        wait_for(lambda: int(node.info("clients")["operations_under_way"]) > 100, "them to wait")
        with node.client(project="other") as client:
            for count in range(1, 6):
                self.assertEqual(client.call("EVAL", LIMITER, 1, "n", 60000), count)
                read = ("EVAL_RO", "return redis.call('get', 'n')", 0)
                self.assertEqual(client.call(*read), b"%d" % count)

    @quick
    def test_what_a_script_wrote_stays_in_its_project(self):
        cluster = self.start_cluster(n=1, shards=1, script_isolation="no")
        one, other = (cluster[1].client(project=name) for name in ("one", "other"))
        read = ("EVAL", "return redis.call('get', 'x')", 0)
        one.call("EVAL", "redis.call('set', 'x', 'of one')", 0)
        self.assertIsNone(other.call(*read))
        self.assertEqual(one.call(*read), b"of one")
        one.call("DEL", "x")
        self.assertIsNone(one.call(*read))

    @quick
    def test_scripts_that_run_together_keep_apart(self):
        cluster = self.start_cluster(n=1)
        with cluster[1].client() as client:
            read = "return redis.call('get', KEYS[1])"
            client.call("MSET", "a", "of a", "b", "of b")
            unknown = ("EVALSHA", "f" * 40, 1, "a")
            for text in (read, read + " "):
                replies = client.pipeline([unknown, ("EVAL", text, 1, "b"), unknown])
                self.assertIn("NOSCRIPT", plain(replies[0]))
                self.assertEqual(replies[1], b"of b")
            # Together they name more keys than one command may have.
            counts = client.pipeline(
                [("EVAL", "return #KEYS", 40000, *range(at, at + 40000)) for at in (0, 40000)])
            self.assertEqual(counts, [40000, 40000])

    @quick
    def test_many_keys_and_shards_take_turns(self):
        """Shared processes serve shards whose clocks differ."""
        cluster = self.start_cluster(n=1, shards=8, script_isolation="no")
        with cluster[1].client() as client:
            for at in range(0, 80000, 20000):
                keys = range(at, at + 20000)
                self.assertEqual(client.call("EVAL", "return #KEYS", 20000, *keys), 20000)
        clients = [cluster[1].client(project=f"p{number}") for number in range(24)]
        for count in range(1, 21):
            for client in clients:
                self.assertEqual(client.call("EVAL", LIMITER, 1, "n", 60000), count)

    def test_scripts_go_on_after_many_were_ended(self):
        cluster = self.start_cluster(n=1)
        limit_script_time(cluster)
        with cluster[1].client() as client:
            for _ in range(4):
                self.assertIn("processor time", answer(client, "EVAL", "while true do end", 0))
            self.assertEqual(client.call("EVAL", "return 1", 0), 1)

    @quick
    def test_a_script_is_killed(self):
        # SCRIPT KILL does not reach the EVAL_RO of another node that has handed its lead over.
        cluster = self.start_cluster(n=2, shards=1, election_ms=4000)
        write = ("EVAL", "redis.call('set', 'k', 1) while true do end", 0)
        read = ("EVAL_RO", "while true do end", 0)
        for at_leader, command in ((False, write), (False, read), (True, read)):
            leader = cluster.leader_of("default")
            other = cluster.others(leader)[0]
            node = leader if at_leader else other
            with node.client() as client, other.client() as killer:
                client.send(*command)
                wait_for(lambda: killer.call("SCRIPT", "KILL"), "a script to kill", pause_s=0.01)
                self.assertRaisesRegex(ReplyError, "killed by user", client.read)
        self.assertIsNone(leader.call("GET", "k"))

    @quick
    def test_a_kill_that_overtakes_its_script_is_not_lost(self):
        node = self.start_cluster(n=1)[1]
        with node.client() as client:
            self.assertEqual(client.call("EVAL", "return 1", 0), 1)
            sandbox = sandboxes(node)[0]
            suspend(sandbox)
            client.send("EVAL", "for i = 1, 1e8 do end return redis.call('set', 'k', 1)", 0)
            wait_for(lambda: node.call("SCRIPT", "KILL"), "a script to kill")

            def is_signaled():
                with open(f"/proc/{sandbox}/status", encoding="ascii") as status:
                    pending = next(line for line in status if line.startswith("ShdPnd:"))
                return int(pending.split()[1], 16) >> (signal.SIGTERM - 1) & 1

            wait_for(is_signaled, "the signal")
            os.kill(sandbox, signal.SIGCONT)
            self.assertRaisesRegex(ReplyError, "killed by user", client.read)
            self.assertIsNone(client.call("GET", "k"))

    @quick
    def test_a_process_that_hangs_is_replaced(self):
        cluster = self.start_cluster(n=1)
        limit_script_time(cluster)
        with cluster[1].client() as client:
            self.assertEqual(client.call("EVAL", "return 1", 0), 1)
            suspend(sandboxes(cluster[1])[0])
            self.assertIn("nothing was written", answer(client, "EVAL", "return 2", 0))
            self.assertEqual(client.call("EVAL", "return 3", 0), 3)

    @quick
    def test_a_process_ends_while_its_key_is_read(self):
        cluster = self.start_cluster(shards=1)
        leader = cluster.leader_of("default")
        node = next(node for node in cluster.nodes if node is not leader)
        replies = []

        def call():
            with node.client() as client:
                read = "for i = 1, 20000 do redis.call('get', 'k' .. i) end"
                replies.append(answer(client, "EVAL_RO", read, 0))

        self.assertEqual(node.call("EVAL_RO", "return 1", 0), 1)
        process = sandboxes(node)[0]
        before = times_waited(process)
        thread = threading.Thread(target=call)
        thread.start()
        wait_for(lambda: times_waited(process) > before + 100, "the script to read")
        leader.pause()  # what is asked for has to wait
        time.sleep(0.1)
        os.kill(process, signal.SIGKILL)
        thread.join()
        leader.resume()
        self.assertIn("process crashed", replies[0])
        cluster.wait_ready()
        self.assertEqual(node.call("EVAL_RO", "return 1", 0), 1)
