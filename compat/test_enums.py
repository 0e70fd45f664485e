"""Tests the gate's rule for the enums of responses."""

import contextlib
import io
import unittest

import gate
import interfaces


def described(status: str, request: list[str], **fields: list[str]) -> set[str]:
    """The lines of a route that takes an enum, and responds with enums behind a reference and an array."""

    def body(schema: object) -> object:
        return {"content": {"application/json": {"schema": schema}}}

    report = {"properties": {name: {"type": "string", "enum": values} for name, values in fields.items()}}
    response = body({"items": {"$ref": "#/components/schemas/Report"}})
    operation = {"requestBody": body({"enum": request}), "responses": {status: response}}
    return set(interfaces.routes({"paths": {"/x": {"post": operation}}, "components": {"schemas": {"Report": report}}}))


def released(version: str) -> set[str]:
    return gate.read_list(gate.COMPAT_DIR / version / "routes.txt")


class ResponseEnums(unittest.TestCase):
    def test_a_new_value_is_found_in_results_and_errors(self) -> None:
        for status, prefix in (("200", "POST /x 200"), ("503", "error")):
            before, after = described(status, [], kind=["a"]), described(status, [], kind=["a", "b"])
            self.assertEqual(interfaces.new_enum_values(before, after), {f"{prefix} $[].kind = b"})

    def test_a_request_and_a_new_field_may_have_new_values(self) -> None:
        before, after = described("200", ["a"], kind=["a"]), described("200", ["a", "b"], kind=["a"], detail=["b"])
        self.assertEqual(interfaces.new_enum_values(before, after), set())

    def test_the_values_that_broke_clients_of_0_5_0_are_found(self) -> None:
        found = interfaces.new_enum_values(released("0.5.0"), released("0.6.0"))
        values = {line.partition(" = ")[2] for line in found}
        self.assertEqual(values, {"key_awaited", "no_room", "subscription_behind"})

    def test_the_gate_accepts_those_values_and_no_further_one(self) -> None:
        lines = released("0.6.0")
        further = {line.replace("= no_room", "= on_fire") for line in lines}
        with contextlib.redirect_stdout(io.StringIO()) as output:
            self.assertTrue(gate.keeps_enums_closed(lines))
            self.assertFalse(gate.keeps_enums_closed(lines | further))
        self.assertIn("= on_fire", output.getvalue())
