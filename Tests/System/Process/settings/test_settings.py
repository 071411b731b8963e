# SPDX-License-Identifier: Apache-2.0
"""Every setting in a file, a variable or a flag is used, or refused with its name and source."""

import json
import unittest

from harness import ExitCode, Sandbox

PLAIN = "log:\n  level: debug\nmesh:\n  metered: true\n  seeds: [a.example:1, b.example:2]\ncontent:\n  keep: 10\n"
VALUES = {"log.level": "debug", "mesh.metered": "true", "mesh.seeds": "a.example:1,b.example:2", "content.keep": "10"}


class Settings(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.sandbox = cls.enterClassContext(Sandbox())
        cls.sandbox.use_default_loopback()

    def show(self, content, *flags, name="mesh.yaml", env=None):
        (self.sandbox.path / name).write_bytes(content if isinstance(content, bytes) else content.encode())
        return self.sandbox.run("meshd", "--show-settings", f"--config={name}", *flags, check=False, env=env)

    def values(self, result):
        self.assertEqual(result.returncode, ExitCode.SUCCESS, result.stderr)
        return dict(line.split("\t#")[0].split(" = ", 1) for line in result.stdout.splitlines())

    def assert_refused(self, result, message):
        self.assertEqual(result.returncode, ExitCode.USAGE, result.stdout)
        self.assertIn(message, result.stderr)

    def test_spellings_of_one_file(self):
        seeds = "[a.example:1, b.example:2]"
        for content in [
            PLAIN,
            PLAIN.encode("utf-8-sig"),
            PLAIN.replace("\n", "\r\n").encode("utf-16"),
            ("# Café\n" + PLAIN).encode("cp1252"),
            f"---\n{PLAIN}http:\n  # listen: none\n---\n",
            PLAIN.replace("true", '"true"').replace("10", "'10'"),
            PLAIN.replace("true", "Yes").replace("10", "010"),
            PLAIN.replace("10", "10.0"),
            PLAIN.replace(seeds, "[\n    a.example:1,\n    b.example:2,\n  ]"),
            PLAIN.replace(seeds, "\n  - a.example:1 # first\n  - b.example:2"),
            PLAIN.replace(seeds, "a.example:1, b.example:2"),
            PLAIN.replace("log:\n  level", "log.level"),
        ]:
            with self.subTest(content):
                self.assertEqual(self.values(self.show(content)), VALUES)

    def test_json(self):
        text = json.dumps({"content": {"keep": "4", "probe": "echo 😀 # \\ud83d\\ude00"}}, indent="\t")
        expected = {"content.keep": "4", "content.probe": "echo 😀 # \\ud83d\\ude00"}
        self.assertEqual(self.values(self.show(text, name="mesh.json")), expected)
        twice = '{"log": {\n"level": "info",\n"level": "debug"}}'
        self.assert_refused(self.show(twice, name="mesh.json"), "mesh.json:2: 'level' is set here and again")

    def test_alias(self):
        shown = self.show("content.keep: &count 4\nfiles.grace: *count\n")
        self.assertEqual(self.values(shown), {"content.keep": "4", "files.grace": "4"})

    def test_quoted_flag_takes_effect(self):
        exposed = "http:\n  listen: 0.0.0.0:7373\n"
        self.assert_refused(self.show(exposed), "http.plaintext: true")
        self.assertEqual(self.values(self.show(exposed + '  plaintext: "true"\n'))["http.plaintext"], "true")

    def test_refusals_name_the_setting_and_line(self):
        for content, message in [
            ('content:\n  keep: "1"\n', ":2: content.keep must be 2 to 100 releases, not 1"),
            ("content:\n  keep: 2.5\n", ":2: content.keep must be a whole number, not '2.5'"),
            ("files.grace: 0\n", ":1: files.grace must be 1 to 86400 seconds, not 0"),
            ("backup.max.age: -1\n", ":1: backup.max.age must be 0 to 8784 hours, not -1"),
            ("log:\n  level: loud\n", ":2: log.level must be"),
            ("log:\n  level: [info]\n", ":2: log.level must be text, not a list"),
            ("data:\n", ":1: data must be text, not empty"),
            ("mesh:\n  seeds:\n    - host: a\n", ":2: mesh.seeds must be a list of texts, not a map"),
            ("http:\n  hosts: [a b]\n", ":2: http.hosts: 'a b' is not a single item"),
            ("http: none\n", ":1: 'http' must contain"),
            ("log:\nlevel: info\n", ":2: unknown setting 'level'"),
            ("http:\n  legacy: true\n", ":2: unknown setting 'http.legacy'; correct or remove it"),
            ("log:\n  level: info\nlog:\n  format: json\n", ":1: 'log' is set here and again"),
            ("log.level: info\nlog:\n  level: debug\n", ":3: log.level is already set at mesh.yaml:1"),
            ("data: /a\n---\ndata: /b\n", ":3: a second document"),
            ("data: !env DATA\n", ":1: data has the unknown tag '!env'"),
            ("data: “/a”\n", ":1: data is in typographic quotes"),
            ("data: /café\n".encode("cp1252"), ":1: data is not valid UTF-8"),
            ("content:\n  probe: test\u00a0-f a\n", ":2: content.probe contains a no-break space"),
            ("discovery:\n  group: 10.0.0.1\n", ":2: discovery.group: '10.0.0.1' is not a multicast address"),
            ("http:\n  hosts: [a.example:80]\n", ":2: http.hosts: 'a.example:80' must be a name without"),
            ("- " * 900, ":1: the file must contain"),
            ("\n" + "[" * 2000, ":2: values are nested more than 1000 deep"),
            (f"- &a {'[' * 600}{']' * 600}\n- {'[' * 600}*a{']' * 600}", ":2: values are nested more than 1000 deep"),
            ("- &0 x\n" + "".join(f"- &{n + 1} [*{n}, *{n}]\n" for n in range(70)), ":20: the file has more than"),
            ("data: &a [*a]\n", ":1: invalid syntax: found undefined alias"),
            ("log:\n  <<: {level: info}\n", ":2: unknown setting 'log.<<'"),
            ("# é\r\ndata: \x01\n", ":2: control characters are not allowed"),
            ("log:\n\tlevel: info\n", ":2: invalid syntax"),
        ]:
            with self.subTest(content):
                self.assert_refused(self.show(content), "mesh.yaml" + message)

    def test_variables_and_flags(self):
        env = {"MESH_CONTENT_KEEP": "5", "MESH_LOG_LEVEL": "error"}
        result = self.show(PLAIN, "--content-keep=6", "--content-keep", "7", env=env)
        self.assertEqual(self.values(result), VALUES | {"content.keep": "7", "log.level": "error"})
        self.assertIn("--content-keep is given more than once", result.stderr)
        self.assert_refused(self.show("", "--discovery-ttl=0"), "--discovery-ttl: discovery.ttl must be 1 to 255")
        for env, message in [
            ({"MESH_HTTP_PLAINTEXT": "maybe"}, "$MESH_HTTP_PLAINTEXT: http.plaintext must be true or false"),
            ({"MESH_HTTP_HOSTS": "[a, b]"}, "$MESH_HTTP_HOSTS: http.hosts: '[a' is not a single item"),
            ({"MESH_DATA": "/a", "MESH_data": "/b"}, "$MESH_data: data is already set at $MESH_DATA"),
        ]:
            with self.subTest(env):
                self.assert_refused(self.show("", env=env), message)

    def test_words_in_any_case(self):
        self.assertEqual(
            self.show("log: {level: WARNING, format: JSON, parts: [Links=Debug]}").returncode, ExitCode.SUCCESS
        )

    def test_proxy_password_is_not_shown(self):
        shown = self.values(self.show("mesh:\n  proxy: http://user:secret@proxy.example:3128\n"))
        self.assertEqual(shown, {"mesh.proxy": "http://…@proxy.example:3128"})
