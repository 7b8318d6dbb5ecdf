//! One way to declare a closed set of names.

/// Declares an enum whose members each have a stable text, with the list of all of them.
#[macro_export]
macro_rules! closed_set {
    (
        $(#[$about:meta])*
        $visibility:vis enum $Set:ident {
            $($(#[$about_member:meta])* $Member:ident = $text:literal,)*
        }
    ) => {
        $(#[$about])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash, PartialOrd, Ord)]
        $visibility enum $Set {
            $($(#[$about_member])* $Member,)*
        }

        impl $Set {
            /// All members, in the order of their declaration.
            #[allow(dead_code, reason = "only some sets are ever listed")]
            $visibility const ALL: &'static [Self] = &[$(Self::$Member,)*];

            /// The stable text.
            #[must_use]
            $visibility const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$Member => $text,)*
                }
            }
        }

        impl std::fmt::Display for $Set {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                formatter.write_str(self.as_str())
            }
        }
    };
}
