//! The expected texts are what Confluent 8.3.1 prints.

use super::{NESTING_MAX, laid_out};

const DECLARATIONS: &str = r#"syntax = 'proto2'; option java_package = "a" 'b'; import public "p"; import weak "w"; import "i";
    package a.b; ; // A comment.
    service S { rpc A(stream M) returns (stream .a.b.M) {} option deprecated = true; rpc B(M) returns (M) { option (r) = 1; } }
    extend M { optional int32 e = 100; }
    enum E { option allow_alias = true; A = 0; B = 0x0 [deprecated=true]; C = -1; reserved 5, 20 to 2147483647; reserved 'X'; }
    message M {
        enum F {} extend M { repeated string f = 101; } extensions 100 to 199, 0x200 to max;
        oneof o { group H = 2 {} int32 b = 3; } optional group G = 1 { optional int32 a = 1; } message N {}
        map < string,N > m = 0x10; option deprecated = true; reserved 20 to 20, 21; required/**/N n = 4;
    }"#;
const OPTIONS: &str = r#"option (o).(.p.x) = -1e-3; option (e) = {};
    option (o) = { r: 1; s: "a" 'b' r: [2, 3], one: [A] none: [] [p.x]: true l { n: 1 } l {} };
    message M {
        optional string a = 1 [json_name="x", default='"\'\n\x41\101\a\?\\é{', deprecated=true];
        optional double b = 2 [(f).o={ d: -inf }];
    }"#;

/// `~` stands for a space at the end of a line.
#[track_caller]
fn check(text: &str, expected: &str) {
    let expected = expected.replace('~', " ");
    assert_eq!(laid_out(text).unwrap(), expected);
    assert_eq!(laid_out(&expected).unwrap(), expected);
}

#[test]
fn declarations_are_grouped_by_kind() {
    check("syntax='proto3';", "syntax = \"proto3\";\n");
    check("package p; enum E {}", "package p;\n\nenum E {}\n");
    check(
        DECLARATIONS,
        r#"syntax = "proto2";
package a.b;

import "i";
import public "p";

option java_package = "ab";

message M {
  reserved 20 to 20, 21;

  option deprecated = true;

  map<string, N> m = 16;
  required N n = 4;

  oneof o {
    int32 b = 3;
~~
    group H = 2 {}
  }

  optional group G = 1 {
    optional int32 a = 1;
  }

  extensions 100 to 199, 512 to max;

  extend M {
    repeated string f = 101;
  }

  message N {}
  enum F {}
}
enum E {
  reserved 5, 20 to max;
  reserved "X";
  option allow_alias = true;
  A = 0;
  B = 0 [deprecated = true];
  C = -1;
}

extend M {
  optional int32 e = 100;
}

service S {
  option deprecated = true;

  rpc A (stream M) returns (stream .a.b.M);
  rpc B (M) returns (M) {
    option (r) = 1;
  };
}
"#,
    );
}

#[test]
fn options_keep_their_names_and_literals() {
    check(
        OPTIONS,
        r#"
option (o).(.p.x) = -1e-3;
option (e) = {
};
option (o) = {
  r: [
    1,
    2,
    3
  ],
  s: "ab",
  one: [
    A
  ],
  none: [
  ],
  [p.x]: true,
  l: [
    {
      n: 1
    },
    {
    }
  ]
};

message M {
  optional string a = 1 [
    deprecated = true,
    default = "\"\'\nAA\a?\\é{",
    json_name = "x"
  ];
  optional double b = 2 [(f).o = {
    d: -inf
  }];
}
"#,
    );
}

#[test]
fn what_confluent_refuses_or_changes_has_no_layout() {
    for body in [
        "optional int32 a = 010;",
        "optional bytes a = 1 [default = 'abc'];",
        r"optional string a = 1 [default = '\303\251'];",
        r"optional string a = 1 [default = '\u00e9'];",
        "optional double a = 1 [default = 1e+3, deprecated = true];",
        "option (o) = { o < n: 1 > };",
        "optional group G = 1 { message N {} }",
        "extend M { optional group G = 1 {} }",
        "message N {} optional group G = 1 {}",
        "optional group G = 1 {} oneof o { group H = 2 {} }",
    ] {
        assert_eq!(laid_out(&format!("message M {{ {body} }}")), None, "{body}");
    }
}

#[test]
fn depth_and_size_are_bounded() {
    let nested = |depth: usize, body: &str| laid_out(&["message M {".repeat(depth), "}".repeat(depth)].join(body));
    assert!(nested(NESTING_MAX, "").is_some());
    assert_eq!(nested(100_000, ""), None);
    assert_eq!(nested(NESTING_MAX, &"M m = 1;".repeat(20_000)), None);
    assert_eq!(laid_out(&format!("option (o) = {}", "{ a: [".repeat(100_000))), None);
}

#[test]
fn damaged_text_does_not_panic() {
    for text in [DECLARATIONS, OPTIONS] {
        for (at, character) in text.char_indices() {
            _ = laid_out(&text[..at]);
            _ = laid_out(&[&text[..at], &text[at + character.len_utf8()..]].concat());
        }
    }
}
