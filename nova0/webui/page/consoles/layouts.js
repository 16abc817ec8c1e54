// Which key gives which character in a guest. A guest sees only where a key lies, and its own layout makes the rest.

const letters = (row) => [...row].map((letter) => `Key${letter}`);
const KEYS = [
  "Backquote", ...[..."1234567890"].map((digit) => `Digit${digit}`), "Minus", "Equal",
  ...letters("QWERTYUIOP"), "BracketLeft", "BracketRight",
  ...letters("ASDFGHJKL"), "Semicolon", "Quote", "Backslash",
  "IntlBackslash", ...letters("ZXCVBNM"), "Comma", "Period", "Slash",
];

// In the order of KEYS: alone, with Shift, with AltGr. A blank: nothing, or a dead key.
export const LAYOUTS = {
  us: ["`1234567890-=qwertyuiop[]asdfghjkl;'\\ zxcvbnm,./", '~!@#$%^&*()_+QWERTYUIOP{}ASDFGHJKL:"| ZXCVBNM<>?', ""],
  gb: ["`1234567890-=qwertyuiop[]asdfghjkl;'#\\zxcvbnm,./", '¬!"£$%^&*()_+QWERTYUIOP{}ASDFGHJKL:@~|ZXCVBNM<>?', "    €"],
  de: [
    " 1234567890ß qwertzuiopü+asdfghjklöä#<yxcvbnm,.-",
    "°!\"§$%&/()=? QWERTZUIOPÜ*ASDFGHJKLÖÄ'>YXCVBNM;:_",
    "  ²³   {[]}\\ @ €        ~            |      µ",
  ],
  fr: [
    "²&é\"'(-è_çà)=azertyuiop $qsdfghjklmù*<wxcvbn,;:!",
    " 1234567890°+AZERTYUIOP £QSDFGHJKLM%µ>WXCVBN?./§",
    "  ~#{[|`\\^@]}  €",
  ],
};

const MODIFIERS = [null, "ShiftLeft", "AltRight"];
const BLANKS = { " ": "Space", "\n": "Enter", "\t": "Tab" };

/** {code, modifier}, in the names of KeyboardEvent.code; null where the layout has no key for it. */
export function keyFor(character, layout) {
  if (character in BLANKS) return { code: BLANKS[character], modifier: null };
  const level = LAYOUTS[layout].findIndex((row) => row.includes(character));
  return level < 0 ? null : { code: KEYS[LAYOUTS[layout][level].indexOf(character)], modifier: MODIFIERS[level] };
}
