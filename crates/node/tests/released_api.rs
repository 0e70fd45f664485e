//! Compiles code that uses every public item of each release. See `compat/README.md`.
//!
//! Each module has what its release adds.
//! Nothing here runs: a breaking change is a compile error.

#![cfg(all(feature = "cli", feature = "sim"))]

/// The function accepts these arguments and returns this type.
macro_rules! call {
    ($function:expr, ($($input:ty),*) $(.$wait:tt)? -> $output:ty) => {
        let _: $output = $function($(any::<$input>()),*)$(.$wait)?;
    };
}

/// The struct has exactly these fields.
macro_rules! literal {
    ($type:ty, $name:ident { $($field:tt: $of:ty),* }) => {
        let _: $type = $name { $($field: any::<$of>()),* };
    };
}

/// The struct has at least these fields.
macro_rules! fields {
    ($type:ty, $name:ident { $($field:tt: $of:ty),* }) => {
        $(let _: &$of = &any::<$type>().$field;)*
    };
}

/// The enum has exactly these variants, or at least these if a wildcard follows.
macro_rules! variants {
    ($type:ty, $name:ident: $($variant:ident { $($field:tt: $of:ty),* }),* $(; $rest:pat)?) => {
        let _: $type = match any::<$type>() {
            $($name::$variant { .. } => $name::$variant { $($field: any::<$of>()),* },)*
            $($rest => any(),)?
        };
    };
}

/// The type implements these traits.
macro_rules! implements {
    ($type:ty: $($bound:path),*) => {{
        fn check<T: ?Sized $(+ $bound)*>() {}
        check::<$type>();
    }};
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_1_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.1.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_2_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.2.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_3_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.3.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_4_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.4.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_5_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.5.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_6_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.6.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_7_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.7.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_8_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.8.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_9_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.9.0/api.rs");
}

#[allow(warnings, clippy::all, reason = "generated code that never runs")]
mod v0_10_0 {
    fn any<T>() -> T {
        unreachable!()
    }

    include!("../../../compat/0.10.0/api.rs");
}
